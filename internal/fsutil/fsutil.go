// Package fsutil has the file operations that the standard library lacks: locks between processes,
// atomic replacement, syncing a directory, and the free space of a disk.
package fsutil

import (
	"errors"
	"os"
	"runtime"
)

// SyncDir makes the names in a directory survive a crash. It does nothing on Windows, which cannot
// sync directories.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// ReplaceFile writes a private file so that readers see either the old or the new content. It does not
// sync. It writes path+".new" first, so only one writer may replace a path at a time.
func ReplaceFile(path string, data []byte) error {
	temporary := path + ".new"
	if err := os.WriteFile(temporary, data, 0o600); err != nil {
		_ = os.Remove(temporary) // it may not exist
		return err
	}
	return os.Rename(temporary, path)
}
