//go:build !linux

package nofollow

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Dir is an open directory, which stays the same whatever happens to its path.
type Dir struct{ *os.Root }

// Path returns the path at which the directory was opened, which may lead elsewhere by now. Use it
// only for changes that the job could make itself.
func (d Dir) Path() string { return d.Name() }

// Close closes the directory.
func (d Dir) Close() { _ = d.Root.Close() } // a directory handle has nothing to flush

// Hold opens a directory below root without following links. It makes missing directories if
// create is not nil.
func Hold(root, dir string, create *Create) (Dir, error) {
	top, err := os.OpenRoot(root)
	if err != nil {
		return Dir{}, err
	}
	held := Dir{top}
	for name := range strings.SplitSeq(path.Clean("./"+dir), "/") {
		parent := held
		held, err = parent.holdEntry(name, create)
		parent.Close()
		if err != nil {
			return Dir{}, err
		}
	}
	return held, nil
}

func (d Dir) holdEntry(name string, create *Create) (Dir, error) {
	if filepath.Base(name) != name { // On Windows, this means that the name has a backslash or a drive.
		return Dir{}, fmt.Errorf("open %q: separate directories with /", name)
	}
	named, err := d.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) && create != nil {
		if err = d.Mkdir(name, 0o755); err == nil && create.Owner != nil {
			err = d.Lchown(name, create.Owner.UID, create.Owner.GID)
		}
		if err == nil {
			named, err = d.Lstat(name)
		}
	}
	if err != nil {
		return Dir{}, fmt.Errorf("open %q: %w", name, err)
	}
	if named.Mode().Type() != fs.ModeDir {
		return Dir{}, fmt.Errorf("%q is %w", name, ErrNotDirectory)
	}
	below, err := d.OpenRoot(name)
	if err != nil {
		return Dir{}, fmt.Errorf("open %q: %w", name, err)
	}
	if opened, err := below.Stat("."); err != nil || !os.SameFile(named, opened) {
		// The directory was replaced between Lstat and OpenRoot.
		return Dir{}, errors.Join(fmt.Errorf("%q is %w", name, ErrNotDirectory), below.Close())
	}
	return Dir{below}, nil
}

// OpenRoot opens a directory below root without following links.
func OpenRoot(root, dir string) (*os.Root, error) {
	held, err := Hold(root, dir, nil)
	return held.Root, err
}
