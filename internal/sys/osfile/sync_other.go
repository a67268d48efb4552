//go:build !linux

package osfile

import "os"

// SyncData returns once a file's data is on disk.
func SyncData(f *os.File) error { return f.Sync() }

// StartWriteback does nothing on this system. On Linux it asks the kernel to start writing data to
// disk.
func StartWriteback(*os.File, int64, int64) {}
