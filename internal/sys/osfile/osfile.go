// Package osfile has the file operations that the standard library lacks: locks between processes,
// atomic replacement, syncing a directory, reading with a limit, and the free space of a disk.
package osfile

import (
	"errors"
	"io"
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

// IsEmptyDir reports whether a directory has no entries. With an error, it reports false.
func IsEmptyDir(dir string) (bool, error) {
	d, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer d.Close()
	if _, err := d.Readdirnames(1); err != io.EOF {
		return false, err
	}
	return true, nil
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
