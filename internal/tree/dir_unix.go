//go:build unix

package tree

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// Dir is an open directory. Its methods take the name of an entry, and follow no link.
type Dir struct {
	file *os.File
	fd   int
}

// OpenDir opens a directory in root.
func OpenDir(root *os.Root, name string) (Dir, error) {
	f, err := root.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return Dir{}, err
	}
	return Dir{f, int(f.Fd())}, nil
}

// OpenBelow opens an entry that is a directory.
func (d Dir) OpenBelow(base string) (Dir, error) {
	fd, err := unix.Openat(d.fd, base, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if isLinkError(err) {
		err = unix.ENOTDIR
	}
	if err != nil {
		return Dir{}, &fs.PathError{Op: "open", Path: base, Err: err}
	}
	return Dir{os.NewFile(uintptr(fd), base), fd}, nil
}

// isLinkError reports whether O_NOFOLLOW has met a link. FreeBSD has its own error for that.
func isLinkError(err error) bool { return err == unix.ELOOP || err == unix.EMLINK }

// Open opens an entry that is a regular file, for reading.
func (d Dir) Open(base string) (*os.File, error) {
	fd, err := unix.Openat(d.fd, base, unix.O_RDONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_NOCTTY|unix.O_CLOEXEC, 0)
	if isLinkError(err) {
		err = ErrNotRegular
	}
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: base, Err: err}
	}
	var s unix.Stat_t
	err = unix.Fstat(fd, &s)
	if err == nil && s.Mode&unix.S_IFMT != unix.S_IFREG {
		err = ErrNotRegular
	}
	if err != nil {
		_ = unix.Close(fd) // nothing was written to it
		return nil, &fs.PathError{Op: "open", Path: base, Err: err}
	}
	return os.NewFile(uintptr(fd), base), nil
}

// Readlink returns the target of an entry that is a link.
func (d Dir) Readlink(base string) (string, error) {
	for size := 256; ; size *= 4 {
		target := make([]byte, size)
		n, err := unix.Readlinkat(d.fd, base, target)
		if err != nil {
			return "", &fs.PathError{Op: "readlink", Path: base, Err: err}
		}
		if n < size {
			return string(target[:n]), nil
		}
	}
}

// Close closes the directory.
func (d Dir) Close() { _ = d.file.Close() } // nothing was written to it

// ListNames returns the names of the entries, in any order.
func (d Dir) ListNames() ([]string, error) { return d.file.Readdirnames(0) }

// Stat describes an entry.
func (d Dir) Stat(base string) (Stat, error) {
	var s unix.Stat_t
	if err := unix.Fstatat(d.fd, base, &s, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return Stat{}, &fs.PathError{Op: "stat", Path: base, Err: err}
	}
	return Stat{Mode: convertMode(uint32(s.Mode)), UID: s.Uid, GID: s.Gid, Size: s.Size, Inode: uint64(s.Ino), Links: uint64(s.Nlink),
		Modified: toNanoseconds(s.Mtim.Unix()), Changed: toNanoseconds(s.Ctim.Unix())}, nil
}

// MeasureRemoval returns the bytes and inodes that the removal of an entry frees. A file with other hard links frees none.
func (d Dir) MeasureRemoval(base string) (bytes, inodes int64, err error) {
	var s unix.Stat_t
	if err := unix.Fstatat(d.fd, base, &s, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return 0, 0, &fs.PathError{Op: "stat", Path: base, Err: err}
	}
	if s.Nlink > 1 && s.Mode&unix.S_IFMT != unix.S_IFDIR {
		return 0, 0, nil
	}
	const statBlockBytes = 512
	return int64(s.Blocks) * statBlockBytes, 1, nil
}

func convertMode(bits uint32) fs.FileMode {
	mode := fs.FileMode(bits) & fs.ModePerm
	switch bits & unix.S_IFMT {
	case unix.S_IFREG:
	case unix.S_IFDIR:
		mode |= fs.ModeDir
	case unix.S_IFLNK:
		mode |= fs.ModeSymlink
	default:
		mode |= fs.ModeIrregular
	}
	for i, bit := range [...]uint32{unix.S_ISUID, unix.S_ISGID, unix.S_ISVTX} {
		if bits&bit != 0 {
			mode |= [...]fs.FileMode{fs.ModeSetuid, fs.ModeSetgid, fs.ModeSticky}[i]
		}
	}
	return mode
}

// SetTime sets an entry's times of modification and of access.
func (d Dir) SetTime(base string, t int64) error {
	at := unix.NsecToTimespec(t)
	if err := unix.UtimesNanoAt(d.fd, base, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return &fs.PathError{Op: "set the time of", Path: base, Err: err}
	}
	return nil
}

// ReadAccessTime returns when an entry was last read, as far as its file system records that.
func (d Dir) ReadAccessTime(base string) (int64, error) {
	var s unix.Stat_t
	if err := unix.Fstatat(d.fd, base, &s, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return 0, &fs.PathError{Op: "stat", Path: base, Err: err}
	}
	return toNanoseconds(s.Atim.Unix()), nil
}

// SetAccessTime sets only an entry's time of access.
func (d Dir) SetAccessTime(base string, t int64) error {
	var s unix.Stat_t
	err := unix.Fstatat(d.fd, base, &s, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		err = unix.UtimesNanoAt(d.fd, base, []unix.Timespec{unix.NsecToTimespec(t), s.Mtim}, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err != nil {
		return &fs.PathError{Op: "set the time of", Path: base, Err: err}
	}
	return nil
}

// MoveIn renames the path from to the entry base of d. from is a file, link or empty directory on
// the same file system.
func (d Dir) MoveIn(from, base string) error {
	if err := unix.Renameat(unix.AT_FDCWD, from, d.fd, base); err != nil {
		return &fs.PathError{Op: "replace", Path: base, Err: err}
	}
	return nil
}

// Remove removes an entry. If it is a directory, that must be empty.
func (d Dir) Remove(base string, isDir bool) error {
	flags := 0
	if isDir {
		flags = unix.AT_REMOVEDIR
	}
	if err := unix.Unlinkat(d.fd, base, flags); err != nil {
		return &fs.PathError{Op: "remove", Path: base, Err: err}
	}
	return nil
}
