//go:build darwin || freebsd || netbsd

package bundle

import (
	"io/fs"
	"syscall"
)

// readChangeTime returns a file's ctime and inode number. Unlike the modification time, the ctime
// cannot be set by a program.
func readChangeTime(_ *cursor, _ string, info fs.FileInfo) (changed int64, inode uint64, ok bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return 0, 0, false
	}
	return stat.Ctimespec.Nano(), stat.Ino, true
}
