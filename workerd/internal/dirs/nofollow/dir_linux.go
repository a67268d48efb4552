package nofollow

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

// Dir is an open directory, which stays the same whatever happens to its path.
type Dir int

// Path returns a path that refers to this directory until it is closed.
func (d Dir) Path() string { return "/proc/self/fd/" + strconv.Itoa(int(d)) }

// Close closes the directory.
func (d Dir) Close() { _ = unix.Close(int(d)) } // a directory handle has nothing to flush

// Hold opens a directory below root without following links. It makes missing directories if
// create is not nil.
func Hold(root, dir string, create *Create) (Dir, error) {
	const flags = unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC
	fd, err := unix.Open(root, flags, 0)
	if err != nil {
		return 0, &fs.PathError{Op: "open", Path: root, Err: err}
	}
	for name := range strings.SplitSeq(path.Clean("./"+dir), "/") {
		parent := Dir(fd)
		fd, err = unix.Openat(int(parent), name, flags|unix.O_NOFOLLOW, 0)
		if errors.Is(err, unix.ENOENT) && create != nil {
			if err = Make(parent.Path()+"/"+name, create.Owner); err == nil {
				fd, err = unix.Openat(int(parent), name, flags|unix.O_NOFOLLOW, 0)
			}
		}
		parent.Close()
		if errors.Is(err, unix.ENOTDIR) {
			return 0, fmt.Errorf("%q is %w", name, ErrNotDirectory)
		}
		if err != nil {
			return 0, fmt.Errorf("open %q: %w", name, err)
		}
	}
	return Dir(fd), nil
}

// OpenRoot opens a directory below root without following links.
func OpenRoot(root, dir string) (*os.Root, error) {
	held, err := Hold(root, dir, nil)
	if err != nil {
		return nil, err
	}
	defer held.Close()
	return os.OpenRoot(held.Path())
}

// MoveIn renames the directory from, which no job can reach, to name in d.
func (d Dir) MoveIn(from, name string) error { return os.Rename(from, d.Path()+"/"+name) }

// MoveOut renames the entry name in d to the path to, which no job can reach.
func (d Dir) MoveOut(name, to string) error { return os.Rename(d.Path()+"/"+name, to) }
