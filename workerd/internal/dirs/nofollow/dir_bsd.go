//go:build unix && !linux

package nofollow

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// MoveIn renames the directory from, which no job can reach, to name in d.
func (d Dir) MoveIn(from, name string) error {
	return d.withDescriptor(func(fd int) error { return unix.Renameat(unix.AT_FDCWD, from, fd, name) })
}

// MoveOut renames the entry name in d to the path to, which no job can reach.
func (d Dir) MoveOut(name, to string) error {
	return d.withDescriptor(func(fd int) error { return unix.Renameat(fd, name, unix.AT_FDCWD, to) })
}

func (d Dir) withDescriptor(rename func(fd int) error) error {
	f, err := d.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	if err := rename(int(f.Fd())); err != nil {
		return &fs.PathError{Op: "rename in", Path: d.Path(), Err: err}
	}
	return nil
}
