package jobfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// heldDir is an open directory, which stays the same whatever happens to its path.
type heldDir int

func (d heldDir) path() string { return "/proc/self/fd/" + strconv.Itoa(int(d)) }
func (d heldDir) close()       { _ = unix.Close(int(d)) } // nothing was written to it

// holdDir opens a directory below root without following links. It makes missing directories if
// create is not nil.
func holdDir(root, dir string, create *Place) (heldDir, error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC
	fd, err := unix.Open(root, flags, 0)
	if err != nil {
		return 0, &fs.PathError{Op: "open", Path: root, Err: err}
	}
	for name := range strings.SplitSeq(path.Clean("./"+dir), "/") {
		parent := heldDir(fd)
		fd, err = unix.Openat(int(parent), name, flags|unix.O_NOFOLLOW, 0)
		if errors.Is(err, unix.ENOENT) && create != nil {
			if err = makeDir(parent.path()+"/"+name, create.Owner); err == nil {
				fd, err = unix.Openat(int(parent), name, flags|unix.O_NOFOLLOW, 0)
			}
		}
		parent.close()
		if errors.Is(err, unix.ENOTDIR) {
			return 0, fmt.Errorf("%q is %w", name, errNotDirectory)
		}
		if err != nil {
			return 0, fmt.Errorf("open %q: %w", name, err)
		}
	}
	return heldDir(fd), nil
}

// openRoot opens a directory below root without following links.
func openRoot(root, dir string) (*os.Root, error) {
	held, err := holdDir(root, dir, nil)
	if err != nil {
		return nil, err
	}
	defer held.close()
	return os.OpenRoot(held.path())
}

// moveIn moves a directory from a private place to a name in d.
func (d heldDir) moveIn(from, name string) error { return os.Rename(from, d.path()+"/"+name) }

// moveOut moves what has a name in d to a private place.
func (d heldDir) moveOut(name, to string) error { return os.Rename(d.path()+"/"+name, to) }
