package upload

import (
	"io/fs"
	"syscall"
	"time"
)

// readChangeTime returns when a file was last made or written. A copy keeps only the modification time.
func readChangeTime(_ string, info fs.FileInfo) time.Time {
	if data, ok := info.Sys().(*syscall.Win32FileAttributeData); ok {
		return time.Unix(0, max(data.CreationTime.Nanoseconds(), data.LastWriteTime.Nanoseconds()))
	}
	return info.ModTime()
}
