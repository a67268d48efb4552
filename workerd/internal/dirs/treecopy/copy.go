//go:build linux

package treecopy

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/internal/dirs/inroot"
)

// Copy copies the contents and attributes of the directory from to the directory to. After each
// regular file, it calls note, which may be nil, with the file's path in the tree and the path
// of the copy.
func Copy(from, to string, note func(path, copied string) error) error {
	return CopyExcept(from, to, nil, note)
}

// CopyExcept is like Copy, but leaves out each directory for which skip returns true. skip gets the
// directory's path in the tree, and may be nil.
func CopyExcept(from, to string, skip func(path string) bool, note func(path, copied string) error) error {
	c := &copier{from: from, to: to, links: map[inode]string{}, skip: skip, onFile: note}
	if err := c.copyDir("."); err != nil {
		return fmt.Errorf("copy tree: %w", err)
	}
	return nil
}

// CopyFile copies one file of any type, with its attributes.
func CopyFile(from, to string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	c := &copier{from: from, to: to, links: map[inode]string{}}
	return c.copyEntry(".", info.Mode().Type())
}

// CopyDirAttributes gives the directory to the owner, mode, time and extended attributes of from.
func CopyDirAttributes(from, to string) error { return copyAttributes(from, to, fs.ModeDir) }

type inode struct{ dev, ino uint64 }

type copier struct {
	from, to string
	links    map[inode]string // first copy of each file that has several hard links
	skip     func(path string) bool
	onFile   func(path, copied string) error
}

func (c *copier) copyDir(path string) error {
	entries, err := os.ReadDir(filepath.Join(c.from, path))
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := c.copyEntry(filepath.Join(path, e.Name()), e.Type()); err != nil {
			return err
		}
	}
	return copyAttributes(filepath.Join(c.from, path), filepath.Join(c.to, path), fs.ModeDir)
}

func (c *copier) copyEntry(path string, kind fs.FileMode) error {
	from, to := filepath.Join(c.from, path), filepath.Join(c.to, path)
	switch {
	case kind.IsDir() && c.skip != nil && c.skip(path):
		return nil
	case kind.IsDir():
		if err := os.Mkdir(to, 0o700); err != nil {
			return err
		}
		return c.copyDir(path)
	case kind.IsRegular():
		return c.copyFile(path, from, to)
	case kind&fs.ModeSymlink != 0:
		target, err := os.Readlink(from)
		if err == nil {
			err = os.Symlink(target, to)
		}
		if err != nil {
			return err
		}
	case kind&fs.ModeSocket != 0:
		return nil
	default:
		var stat unix.Stat_t
		if err := unix.Lstat(from, &stat); err != nil {
			return &fs.PathError{Op: "stat", Path: from, Err: err}
		}
		if err := unix.Mknod(to, stat.Mode, int(stat.Rdev)); err != nil {
			return &fs.PathError{Op: "mknod", Path: to, Err: err}
		}
	}
	return copyAttributes(from, to, kind)
}

func (c *copier) copyFile(path, from, to string) error {
	var stat unix.Stat_t
	if err := unix.Lstat(from, &stat); err != nil {
		return &fs.PathError{Op: "stat", Path: from, Err: err}
	}
	if stat.Nlink > 1 {
		key := inode{uint64(stat.Dev), stat.Ino}
		if first, ok := c.links[key]; ok {
			return os.Link(first, to)
		}
		c.links[key] = to
	}
	if err := copyContent(from, to); err != nil {
		return err
	}
	if err := copyAttributes(from, to, 0); err != nil || c.onFile == nil {
		return err
	}
	return c.onFile(path, to)
}

// copyContent copies a file's bytes, or clones them if the file system supports reflinks.
func copyContent(from, to string) (err error) {
	in, err := os.OpenFile(from, os.O_RDONLY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	if unix.IoctlFileClone(int(out.Fd()), int(in.Fd())) == nil {
		return nil
	}
	_, err = io.Copy(out, in)
	return err
}

// copyAttributes copies everything except the content. The owner comes first, because changing it
// clears the setuid bit and capabilities.
func copyAttributes(from, to string, kind fs.FileMode) error {
	var stat unix.Stat_t
	if err := unix.Lstat(from, &stat); err != nil {
		return &fs.PathError{Op: "stat", Path: from, Err: err}
	}
	if err := os.Lchown(to, int(stat.Uid), int(stat.Gid)); err != nil {
		return err
	}
	if kind&fs.ModeSymlink == 0 {
		if err := unix.Chmod(to, stat.Mode&0o7777); err != nil {
			return &fs.PathError{Op: "chmod", Path: to, Err: err}
		}
	}
	if err := copyXattrs(from, to); err != nil {
		return err
	}
	times := []unix.Timespec{stat.Mtim, stat.Mtim}
	if err := unix.UtimesNanoAt(unix.AT_FDCWD, to, times, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &fs.PathError{Op: "set time", Path: to, Err: err}
	}
	return nil
}

func copyXattrs(from, to string) error {
	xattrs, err := ReadXattrs(from)
	if err != nil {
		return err
	}
	for name, value := range xattrs {
		if err := unix.Lsetxattr(to, name, []byte(value), 0); err != nil && !inroot.IsDispensable(name, err) {
			return &fs.PathError{Op: "copy attribute " + name, Path: from, Err: err}
		}
	}
	return nil
}

// ReadXattrs returns a file's extended attributes, except those that overlayfs uses for itself.
func ReadXattrs(path string) (map[string]string, error) {
	size, err := unix.Llistxattr(path, nil)
	switch {
	case errors.Is(err, unix.ENOTSUP), errors.Is(err, unix.ENODATA): // the file system, or this file, has no attributes
		return nil, nil
	case err != nil:
		return nil, &fs.PathError{Op: "list attributes", Path: path, Err: err}
	case size == 0:
		return nil, nil
	}
	list := make([]byte, size)
	if size, err = unix.Llistxattr(path, list); err != nil {
		return nil, &fs.PathError{Op: "list attributes", Path: path, Err: err}
	}
	xattrs := map[string]string{}
	for name := range strings.SplitSeq(strings.Trim(string(list[:size]), "\x00"), "\x00") {
		if name == "" || strings.HasPrefix(name, "trusted.overlay.") {
			continue
		}
		value := make([]byte, 64<<10)
		n, err := unix.Lgetxattr(path, name, value)
		if err == nil {
			xattrs[name] = string(value[:n])
		} else if !inroot.IsDispensable(name, err) {
			return nil, &fs.PathError{Op: "read attribute " + name, Path: path, Err: err}
		}
	}
	return xattrs, nil
}
