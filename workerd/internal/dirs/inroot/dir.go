//go:build linux

package inroot

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"time"

	"golang.org/x/sys/unix"
)

// Dir is an open directory of a tree. It creates entries like Root, but needs no path to be resolved unless
// an entry exists already. Its methods take the name of an entry, and set no extended attributes and no
// setuid, setgid or sticky bit.
type Dir struct {
	root   *Root
	fd     int
	path   string
	buffer []byte // for file contents; shared with the directories below
}

// FillDir calls fill with an existing directory. It follows symbolic links.
func (r *Root) FillDir(name string, fill func(Dir) error) error {
	return Dir{root: r, path: name, buffer: make([]byte, 128<<10)}.fillByPath(fill)
}

func (d Dir) fillByPath(fill func(Dir) error) error {
	file, err := d.root.openDir(d.path)
	if err != nil {
		return err
	}
	defer file.Close()
	d.fd = int(file.Fd())
	return fill(d)
}

// FillSubdir creates a directory, calls fill with it, and then sets its attributes. It uses an existing directory
// or a link to one, and replaces any other entry. The tree's root keeps its attributes.
func (d Dir) FillSubdir(base string, a Attributes, fill func(Dir) error) error {
	below := Dir{root: d.root, path: path.Join(d.path, base), buffer: d.buffer}
	err := unix.Mkdirat(d.fd, base, 0o700)
	if err == unix.EEXIST {
		return below.fillExisting(a, fill)
	}
	if err == nil {
		below.fd, err = unix.Openat(d.fd, base, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}
	if err != nil {
		return d.describeError("mkdir", base, err)
	}
	if err := errors.Join(fill(below), unix.Close(below.fd)); err != nil {
		return err
	}
	if err := unix.Fchmodat(d.fd, base, uint32(a.Mode.Perm()), 0); err != nil {
		return d.describeError("chmod", base, err)
	}
	return d.setOwnerAndTime(base, a)
}

func (d Dir) fillExisting(a Attributes, fill func(Dir) error) error {
	if !d.root.IsDir(d.path) {
		if err := d.root.Directory(d.path, a); err != nil {
			return err
		}
	}
	if err := d.fillByPath(fill); err != nil || relativePath(d.path) == "." {
		return err
	}
	return d.root.SetDirAttributes(d.path, a)
}

// File is like Root.File.
func (d Dir) File(base string, from io.Reader, a Attributes) error {
	fd, err := unix.Openat(d.fd, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
	if err == unix.EEXIST {
		return d.root.File(path.Join(d.path, base), from, a)
	}
	if err != nil {
		return d.describeError("create", base, err)
	}
	// The wrapper hides a file's WriteTo, which would allocate a buffer of its own.
	_, err = io.CopyBuffer(descriptor(fd), struct{ io.Reader }{from}, d.buffer)
	if err = errors.Join(err, unix.Fchmod(fd, uint32(a.Mode.Perm())), unix.Close(fd)); err != nil {
		return d.describeError("write", base, err)
	}
	return d.setOwnerAndTime(base, a)
}

// Symlink is like Root.Symlink.
func (d Dir) Symlink(base, target string, a Attributes) error {
	err := unix.Symlinkat(target, d.fd, base)
	if err == unix.EEXIST {
		return d.root.Symlink(path.Join(d.path, base), target, a)
	}
	if err != nil {
		return d.describeError("symlink", base, err)
	}
	return d.setOwnerAndTime(base, a)
}

func (d Dir) setOwnerAndTime(base string, a Attributes) error {
	if err := unix.Fchownat(d.fd, base, a.UID, a.GID, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return d.describeError("chown", base, err)
	}
	return d.describeError("set time", base, setTimeAt(d.fd, base, a.ModTime))
}

func setTimeAt(dir int, name string, t time.Time) error {
	if t.IsZero() {
		return nil
	}
	spec := unix.NsecToTimespec(t.UnixNano())
	return unix.UtimesNanoAt(dir, name, []unix.Timespec{spec, spec}, unix.AT_SYMLINK_NOFOLLOW)
}

// describeError adds an entry's path to an error, unless that is nil.
func (d Dir) describeError(op, base string, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op, Path: path.Join(d.path, base), Err: err}
}

// descriptor is a regular file that is open for writing.
type descriptor int

func (fd descriptor) Write(p []byte) (written int, _ error) {
	for written < len(p) {
		n, err := unix.Write(int(fd), p[written:])
		if err != nil && err != unix.EINTR {
			return written, err
		}
		written += max(n, 0)
	}
	return written, nil
}
