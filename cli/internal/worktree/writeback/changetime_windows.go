package writeback

import (
	"io/fs"
	"syscall"
	"time"
)

// readChangeTime returns when a file was last created or written. It checks the creation time too,
// because a copied file keeps the original's modification time.
func readChangeTime(_ string, info fs.FileInfo) time.Time {
	if data, ok := info.Sys().(*syscall.Win32FileAttributeData); ok {
		return time.Unix(0, max(data.CreationTime.Nanoseconds(), data.LastWriteTime.Nanoseconds()))
	}
	return info.ModTime()
}
