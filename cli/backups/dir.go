package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Dir is a directory as a Store.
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
		return nil, fmt.Errorf("list snapshots: %w", err)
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
	err = os.Link(f.Name(), filepath.Join(string(d), name)) // unlike a rename, it replaces nothing
	if errors.Is(err, fs.ErrExist) {
		return ErrExists
	}
	return err
}

// Remove implements Store.
func (d Dir) Remove(_ context.Context, name string) error {
	return os.Remove(filepath.Join(string(d), name))
}

// Place implements Store.
func (d Dir) Place(name string) string { return filepath.Join(string(d), name) }
