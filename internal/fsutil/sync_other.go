//go:build !linux

package fsutil

import "os"

// SyncData returns once a file's data is on disk.
func SyncData(f *os.File) error { return f.Sync() }

// StartWriteback is a hint that only Linux takes.
func StartWriteback(*os.File, int64, int64) {}
