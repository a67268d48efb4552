package tree

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"
)

// Dir is an open directory. Its methods take the name of an entry, and follow no link.
type Dir struct{ root *os.Root }

// OpenDir opens a directory in root.
func OpenDir(root *os.Root, name string) (Dir, error) {
	below, err := root.OpenRoot(name)
	return Dir{below}, err
}

// OpenBelow opens an entry that is a directory.
func (d Dir) OpenBelow(base string) (Dir, error) {
	info, err := d.root.Lstat(base)
	if err != nil {
		return Dir{}, err
	}
	if info.Mode().Type() != fs.ModeDir {
		return Dir{}, &fs.PathError{Op: "open", Path: base, Err: syscall.ENOTDIR}
	}
	return OpenDir(d.root, base)
}

// Open opens an entry that is a regular file, for reading.
func (d Dir) Open(base string) (*os.File, error) {
	info, err := d.root.Lstat(base)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "open", Path: base, Err: ErrNotRegular}
	}
	return d.root.Open(base)
}

// Readlink returns the target of an entry that is a link, with slashes.
func (d Dir) Readlink(base string) (string, error) {
	target, err := d.root.Readlink(base)
	return filepath.ToSlash(target), err
}

// Close closes the directory.
func (d Dir) Close() { _ = d.root.Close() } // nothing was written to it

// ListNames returns the names of the entries, in any order.
func (d Dir) ListNames() ([]string, error) {
	f, err := d.root.Open(".")
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return f.Readdirnames(0)
}

// Stat describes an entry.
func (d Dir) Stat(base string) (Stat, error) {
	info, err := d.root.Lstat(base)
	if err != nil {
		return Stat{}, err
	}
	t := toNanoseconds(info.ModTime().Unix(), int64(info.ModTime().Nanosecond()))
	return Stat{Mode: info.Mode(), Size: info.Size(), Modified: t, Changed: t}, nil
}

// SetTime sets an entry's modification and access times. It leaves a symbolic link unchanged.
func (d Dir) SetTime(base string, t int64) error {
	if info, err := d.root.Lstat(base); err != nil || info.Mode()&(fs.ModeSymlink|fs.ModeIrregular) != 0 {
		return err
	}
	return d.root.Chtimes(base, time.Unix(0, t), time.Unix(0, t))
}

// ReadAccessTime is not supported, since NTFS may record a read up to an hour late.
func (Dir) ReadAccessTime(string) (int64, error) { return 0, errors.ErrUnsupported }

// SetAccessTime is not supported.
func (Dir) SetAccessTime(string, int64) error { return errors.ErrUnsupported }

// MoveIn renames the path from to the entry base of d. from is a file, link or empty directory on
// the same file system.
func (d Dir) MoveIn(from, base string) error {
	return os.Rename(from, filepath.Join(d.root.Name(), base))
}

// Remove removes an entry. If it is a directory, that must be empty.
func (d Dir) Remove(base string, _ bool) error { return d.root.Remove(base) }
