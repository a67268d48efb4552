package snapshotagent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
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
	return listDir(string(d), fs.FileMode.IsRegular)
}

func listDir(dir string, isWanted func(kind fs.FileMode) bool) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if isWanted(e.Type()) {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Put implements Store. The file gets its name when it is complete and on disk.
func (d Dir) Put(_ context.Context, name string, file io.ReadSeeker, _ int64) error {
	err := osfile.WriteWith(d.Location(name), 0o600, osfile.Durable|osfile.MustBeNew, func(f *os.File) error {
		_, err := io.Copy(f, file)
		return err
	})
	if errors.Is(err, fs.ErrExist) {
		return ErrExists
	}
	return err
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

// DirArchive is an Archive backed by a directory. Unlike Dir, whose files an agent may remove, it includes
// symbolic links.
type DirArchive string

// List implements Archive.
func (d DirArchive) List(context.Context) ([]string, error) {
	return listDir(string(d), func(kind fs.FileMode) bool { return kind.IsRegular() || kind == fs.ModeSymlink })
}

// ReadStart implements Archive.
func (d DirArchive) ReadStart(_ context.Context, name string, limit int) ([]byte, error) {
	path := d.Location(name)
	if target, err := os.Readlink(path); err == nil {
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return nil, fmt.Errorf("it is a link to %s, which is missing or is not a file", target)
		}
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, int64(limit)))
}

// Location implements Archive.
func (d DirArchive) Location(name string) string { return Dir(d).Location(name) }
