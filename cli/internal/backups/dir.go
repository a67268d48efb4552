package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weirbuild/weir/internal/fsutil"
)

// Dir is a Store backed by a directory.
type Dir string

// OpenDir makes the directory if necessary.
func OpenDir(path string) (Dir, error) {
	path, err := filepath.Abs(path)
	if err == nil {
		err = os.MkdirAll(path, 0o700)
	}
	if err != nil {
		return "", fmt.Errorf("open the directory for snapshots: %w", err)
	}
	return Dir(path), nil
}

// List implements Store.
func (d Dir) List(context.Context) ([]string, error) {
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if e.Type().IsRegular() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Put implements Store. The file gets its name when it is complete and on disk.
func (d Dir) Put(_ context.Context, name string, file io.ReadSeeker, _ int64) error {
	f, err := os.CreateTemp(string(d), ".weir-*") // with mode 0600
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }() // unless it has got its name
	_, err = io.Copy(f, file)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	if err := nameFile(f.Name(), d.Location(name), os.Link); err != nil {
		return err
	}
	return SyncDir(string(d)) // before older snapshots are removed
}

// nameFile gives a file a name that is not taken. Unlike a rename, a link replaces nothing; but many
// shared file systems have no links. There, two agents may both find the name free, and one whole
// snapshot replaces another.
func nameFile(file, name string, link func(file, name string) error) error {
	if link(file, name) == nil {
		return nil
	}
	switch _, err := os.Lstat(name); {
	case err == nil:
		return ErrExists
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	return os.Rename(file, name)
}

// SyncDir makes the names in a directory survive a crash, where the file system can.
func SyncDir(dir string) error {
	err := fsutil.SyncDir(dir)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, fs.ErrPermission) {
		return nil
	}
	return err
}

// Remove implements Store.
func (d Dir) Remove(_ context.Context, name string) error {
	if err := os.Remove(d.Location(name)); !errors.Is(err, fs.ErrNotExist) { // another agent was faster
		return err
	}
	return nil
}

// Location implements Store.
func (d Dir) Location(name string) string { return filepath.Join(string(d), name) }
