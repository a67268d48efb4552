//go:build unix

package writeback

import (
	"io/fs"
	"time"

	"golang.org/x/sys/unix"
)

// readChangeTime returns when a file was last made, written or renamed. Unlike the modification time,
// programs such as cp -p cannot set it.
func readChangeTime(file string, info fs.FileInfo) time.Time {
	var stat unix.Stat_t
	if unix.Lstat(file, &stat) != nil {
		return info.ModTime()
	}
	return time.Unix(stat.Ctim.Unix())
}
