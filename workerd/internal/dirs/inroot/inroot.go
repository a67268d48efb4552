//go:build linux

package inroot

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// Errors about an existing entry, within a *fs.PathError.
var (
	ErrDirectory   = errors.New("it is a directory")
	ErrNoDirectory = errors.New("it is not a directory, or is a broken link")
)

// Root is an open tree.
type Root struct{ fd int }

// Open opens the tree dir.
func Open(dir string) (*Root, error) {
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	return &Root{fd}, nil
}

// Close closes the tree.
func (r *Root) Close() error { return unix.Close(r.fd) }

// Attributes are the common attributes of entries.
type Attributes struct {
	Mode     fs.FileMode // permissions and the setuid, setgid and sticky bits
	UID, GID int
	ModTime  time.Time // zero: now
	Xattrs   map[string]string
}

// openDir opens an existing directory. It follows symbolic links.
func (r *Root) openDir(name string) (*os.File, error) {
	fd, err := Openat2(r.fd, relativePath(name), &unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// Resolve resolves the symbolic links in the path of a directory in a tree, and returns the path
// relative to the tree.
func Resolve(tree, name string) (string, error) {
	r, err := Open(tree)
	if err != nil {
		return "", err
	}
	defer r.Close()
	dir, err := r.openDir(name)
	if err != nil {
		return "", err
	}
	defer dir.Close()
	top, topErr := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", r.fd))
	found, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", dir.Fd()))
	if err = errors.Join(topErr, err); err != nil {
		return "", err
	}
	return filepath.Rel(top, found)
}

// maxLookups limits how often Openat2 tries one path. A try takes microseconds, so all tries fail
// only if something renames files without a pause.
const maxLookups = 10_000

// Openat2 calls openat2(2). The kernel returns EAGAIN if any file on the machine is renamed or
// mounted while it resolves "..", which is frequent during builds. Openat2 then tries again.
func Openat2(dir int, name string, how *unix.OpenHow) (fd int, err error) {
	for range maxLookups {
		fd, err = unix.Openat2(dir, name, how)
		if err != unix.EAGAIN && err != unix.EINTR {
			break
		}
		runtime.Gosched()
	}
	return fd, err
}

// relativePath makes a path relative to the tree's root.
func relativePath(name string) string {
	name = path.Clean("/" + name)[1:]
	if name != "" {
		return name
	}
	return "."
}

// withHostPath calls do with a host path for name, whose directory must exist. It does not resolve
// the last part of name.
func (r *Root) withHostPath(name string, do func(hostPath string) error) error {
	dir, err := r.openDir(path.Dir("/" + relativePath(name)))
	if err != nil {
		return err
	}
	defer dir.Close()
	return do(fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), path.Base(relativePath(name))))
}

// MkdirAll creates a directory and its missing parents with attributes a. It does not change
// existing ones.
func (r *Root) MkdirAll(name string, a Attributes) error {
	dir, err := r.openDir(name)
	if err == nil {
		return dir.Close()
	}
	if !errors.Is(err, fs.ErrNotExist) || relativePath(name) == "." {
		return err
	}
	if err := r.MkdirAll(path.Dir(relativePath(name)), a); err != nil {
		return err
	}
	err = r.withHostPath(name, func(host string) error {
		if err := os.Mkdir(host, 0o700); err != nil {
			return err
		}
		return setAttributes(host, a)
	})
	if errors.Is(err, fs.ErrExist) {
		return &fs.PathError{Op: "mkdir", Path: name, Err: ErrNoDirectory}
	}
	return err
}

// Directory creates a directory with these attributes. It changes the attributes of an existing
// directory, and replaces any other entry.
func (r *Root) Directory(name string, a Attributes) error {
	return r.withHostPath(name, func(host string) error {
		info, err := os.Lstat(host)
		if err == nil && !info.IsDir() {
			err = os.Remove(host)
			info = nil
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if info == nil {
			if err := os.Mkdir(host, 0o700); err != nil {
				return err
			}
		}
		return setAttributes(host, a)
	})
}

// SetDirAttributes sets a directory's attributes. It follows symbolic links.
func (r *Root) SetDirAttributes(name string, a Attributes) error {
	dir, err := r.openDir(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	return setAttributes(fmt.Sprintf("/proc/self/fd/%d/.", dir.Fd()), a)
}

// File creates a regular file with the content of from. It replaces another file or link, but
// not a directory.
func (r *Root) File(name string, from io.Reader, a Attributes) error {
	return r.replaceEntry(name, func(host string) error {
		f, err := os.OpenFile(host, os.O_WRONLY|os.O_CREATE|os.O_EXCL|unix.O_NOFOLLOW, 0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(f, from)
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
		return setAttributes(host, a)
	})
}

// Symlink creates a symbolic link.
func (r *Root) Symlink(name, target string, a Attributes) error {
	return r.replaceEntry(name, func(host string) error {
		if err := os.Symlink(target, host); err != nil {
			return err
		}
		if err := os.Lchown(host, a.UID, a.GID); err != nil {
			return err
		}
		return setTime(host, a.ModTime)
	})
}

// Link creates a hard link to an existing file.
func (r *Root) Link(name, old string) error {
	return r.withHostPath(old, func(oldHost string) error {
		return r.replaceEntry(name, func(host string) error { return os.Link(oldHost, host) })
	})
}

// Node creates a device or a named pipe. kind is a type flag of package tar.
func (r *Root) Node(name string, kind byte, major, minor int64, a Attributes) error {
	var format uint32
	switch kind {
	case tar.TypeBlock:
		format = unix.S_IFBLK
	case tar.TypeChar:
		format = unix.S_IFCHR
	default:
		format = unix.S_IFIFO
	}
	return r.replaceEntry(name, func(host string) error {
		if err := unix.Mknod(host, format|0o600, int(unix.Mkdev(uint32(major), uint32(minor)))); err != nil {
			return &fs.PathError{Op: "mknod", Path: name, Err: err}
		}
		return setAttributes(host, a)
	})
}

// Rename moves an entry.
func (r *Root) Rename(old, name string) error {
	return r.withHostPath(old, func(oldHost string) error {
		return r.withHostPath(name, func(host string) error { return os.Rename(oldHost, host) })
	})
}

// IsVacant reports whether an entry could be created with a name, after its missing parents, and would inherit no
// access control list. A broken link occupies its name.
func (r *Root) IsVacant(name string) bool {
	err := r.withHostPath(name, func(host string) error { return unix.Lstat(host, new(unix.Stat_t)) })
	if !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	parentName := path.Dir(relativePath(name))
	parent, err := r.openDir(parentName)
	if err != nil {
		isMissing := errors.Is(err, fs.ErrNotExist) && parentName != "."
		return isMissing && r.IsVacant(parentName)
	}
	defer parent.Close()
	_, err = unix.Getxattr(fmt.Sprintf("/proc/self/fd/%d", parent.Fd()), "system.posix_acl_default", nil)
	return err == unix.ENODATA || err == unix.ENOTSUP
}

// RemoveAll removes an entry with everything below it.
func (r *Root) RemoveAll(name string) error {
	err := r.withHostPath(name, os.RemoveAll)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// List returns the entries of a directory, sorted by name.
func (r *Root) List(name string) ([]fs.DirEntry, error) {
	dir, err := r.openDir(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return os.ReadDir(fmt.Sprintf("/proc/self/fd/%d", dir.Fd()))
}

// ReadHead returns the first n bytes of a regular file. It follows links, but opens no device or
// pipe.
func (r *Root) ReadHead(name string, n int64) ([]byte, error) {
	fd, err := Openat2(r.fd, relativePath(name), &unix.OpenHow{
		Flags:   unix.O_PATH | unix.O_CLOEXEC,
		Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS,
	})
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	defer unix.Close(fd)
	found := fmt.Sprintf("/proc/self/fd/%d", fd)
	if info, err := os.Stat(found); err != nil || !info.Mode().IsRegular() {
		return nil, &fs.PathError{Op: "read", Path: name, Err: fs.ErrInvalid}
	}
	f, err := os.Open(found)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, n))
}

// IsDir reports whether name is a directory. It follows links.
func (r *Root) IsDir(name string) bool {
	dir, err := r.openDir(name)
	if err != nil {
		return false
	}
	return dir.Close() == nil
}

func (r *Root) replaceEntry(name string, create func(host string) error) error {
	return r.withHostPath(name, func(host string) error {
		info, err := os.Lstat(host)
		switch {
		case err == nil && info.IsDir():
			return &fs.PathError{Op: "write", Path: name, Err: ErrDirectory}
		case err == nil:
			err = os.Remove(host)
		case errors.Is(err, fs.ErrNotExist):
			err = nil
		}
		if err != nil {
			return err
		}
		return create(host)
	})
}

// setAttributes sets the attributes of a new entry that is not a symbolic link. The owner comes first,
// because changing it clears the setuid bit and capabilities.
func setAttributes(host string, a Attributes) error {
	if err := os.Lchown(host, a.UID, a.GID); err != nil {
		return err
	}
	if err := os.Chmod(host, a.Mode); err != nil {
		return err
	}
	for name, value := range a.Xattrs {
		if err := unix.Lsetxattr(host, name, []byte(value), 0); err != nil && !IsDispensable(name, err) {
			return &fs.PathError{Op: "set attribute " + name, Path: host, Err: err}
		}
	}
	return setTime(host, a.ModTime)
}

// IsDispensable reports whether the failure to set an extended attribute can be ignored. As in
// Docker, it can if the file system does not support such attributes. File capabilities are the
// exception: a program would behave differently without them.
func IsDispensable(attribute string, err error) bool {
	return err == unix.ENOTSUP && attribute != "security.capability"
}

func setTime(host string, t time.Time) error {
	if err := setTimeAt(unix.AT_FDCWD, host, t); err != nil {
		return &fs.PathError{Op: "set time", Path: host, Err: err}
	}
	return nil
}
