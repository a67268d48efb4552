//go:build !linux

package jobfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// heldDir is an open directory, which stays the same whatever happens to its path.
type heldDir struct{ *os.Root }

// path may lead elsewhere by now. It is not for changes that a job could not make itself.
func (d heldDir) path() string { return d.Name() }
func (d heldDir) close()       { _ = d.Close() } // nothing was written to it

// holdDir opens a directory below root without following links. It makes missing directories if
// create is not nil.
func holdDir(root, dir string, create *Place) (heldDir, error) {
	top, err := os.OpenRoot(root)
	if err != nil {
		return heldDir{}, err
	}
	held := heldDir{top}
	for name := range strings.SplitSeq(path.Clean("./"+dir), "/") {
		parent := held
		held, err = parent.holdEntry(name, create)
		parent.close()
		if err != nil {
			return heldDir{}, err
		}
	}
	return held, nil
}

func (d heldDir) holdEntry(name string, create *Place) (heldDir, error) {
	if filepath.Base(name) != name { // on Windows, it has a backslash or a drive
		return heldDir{}, fmt.Errorf("open %q: separate directories with /", name)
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
		return heldDir{}, fmt.Errorf("open %q: %w", name, err)
	}
	if named.Mode().Type() != fs.ModeDir {
		return heldDir{}, fmt.Errorf("%q is %w", name, errNotDirectory)
	}
	below, err := d.OpenRoot(name)
	if err != nil {
		return heldDir{}, fmt.Errorf("open %q: %w", name, err)
	}
	if opened, err := below.Stat("."); err != nil || !os.SameFile(named, opened) { // it was replaced just now
		return heldDir{}, errors.Join(fmt.Errorf("%q is %w", name, errNotDirectory), below.Close())
	}
	return heldDir{below}, nil
}

// openRoot opens a directory below root without following links.
func openRoot(root, dir string) (*os.Root, error) {
	held, err := holdDir(root, dir, nil)
	return held.Root, err
}
