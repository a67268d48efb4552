package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/fsutil"
)

// Dir is a Store backed by a directory.
type Dir string

// OpenDir returns a Store for the directory at path, and creates the directory if necessary.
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
	err := fsutil.WriteWith(d.Location(name), 0o600, fsutil.Durable|fsutil.MustBeNew, func(f *os.File) error {
		_, err := io.Copy(f, file)
		return err
	})
	if errors.Is(err, fs.ErrExist) {
		return ErrExists
	}
	return err
}

// ReadStart implements Archive.
func (d Dir) ReadStart(_ context.Context, name string, limit int) ([]byte, error) {
	f, err := os.Open(d.Location(name))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(limit)))
}

// Remove implements Store.
func (d Dir) Remove(_ context.Context, name string) error {
	// A missing file is not an error: another agent has removed it.
	if err := os.Remove(d.Location(name)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Location implements Store.
func (d Dir) Location(name string) string { return filepath.Join(string(d), name) }
