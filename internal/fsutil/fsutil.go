// Package fsutil has the file operations that the standard library lacks: locks between processes,
// atomic replacement, syncing a directory, and the free space of a disk.
package fsutil

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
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

// CreateNameless makes a private file in dir that goes away when it is closed.
func CreateNameless(dir, prefix string) (*os.File, error) {
	f, err := OpenFile(filepath.Join(dir, prefix+strconv.FormatUint(rand.Uint64(), 10)), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
