package osfile

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/windows"
)

const (
	noFollow = 0
	shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
)

// OpenFile is like os.OpenFile, but the file may be renamed or removed while it is open. Windows
// allows that only if every open handle permits it. With os.O_APPEND, the file must have no other
// writer.
func OpenFile(path string, flag int, _ fs.FileMode) (*os.File, error) {
	access := uint32(windows.GENERIC_READ)
	create := uint32(windows.OPEN_EXISTING)
	if flag&(os.O_WRONLY|os.O_RDWR) != 0 {
		access |= windows.GENERIC_WRITE
	}
	switch {
	case flag&os.O_EXCL != 0:
		create = windows.CREATE_NEW
	case flag&os.O_CREATE != 0:
		create = windows.OPEN_ALWAYS
	}
	name, err := windows.UTF16PtrFromString(extendPath(path))
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	handle, err := windows.CreateFile(name, access, shareAll, nil, create, windows.FILE_ATTRIBUTE_NORMAL, 0)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: path, Err: err}
	}
	f := os.NewFile(uintptr(handle), path)
	if flag&os.O_TRUNC != 0 {
		err = f.Truncate(0)
	} else if flag&os.O_APPEND != 0 {
		_, err = f.Seek(0, io.SeekEnd)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// extendPath returns a form of a path that may be longer than 260 characters.
func extendPath(path string) string {
	whole, err := filepath.Abs(path)
	switch {
	case err != nil, len(whole) < 248, strings.HasPrefix(whole, `\\?\`):
		return path
	case strings.HasPrefix(whole, `\\`):
		return `\\?\UNC` + whole[1:]
	}
	return `\\?\` + whole
}

// SyncFile returns once the file at path is on disk.
func SyncFile(path string) error {
	f, err := OpenFile(path, os.O_RDWR, 0) // Windows syncs only files that are open for writing
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// IsSameDisk reports whether two files are on one drive.
func IsSameDisk(a, b string) bool {
	return strings.EqualFold(filepath.VolumeName(a), filepath.VolumeName(b))
}

// SpaceOf returns the disk space that a file takes, in bytes. It assumes NTFS's usual clusters.
func SpaceOf(info fs.FileInfo) int64 {
	const cluster = 4096
	return (info.Size() + cluster - 1) / cluster * cluster
}

// tryLock locks one byte far beyond the end of the file, because on Windows other processes cannot
// read a locked range.
func tryLock(f *os.File, how int) error {
	flags := uint32(windows.LOCKFILE_FAIL_IMMEDIATELY)
	if how == Exclusive {
		flags |= windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, &windows.Overlapped{Offset: 1 << 30})
	if errors.Is(err, windows.ERROR_LOCK_VIOLATION) {
		return syscall.EWOULDBLOCK
	}
	return err
}

// releaseLock leaves the lock to Close, since no child inherits it on Windows.
func releaseLock(*os.File) {}

// OwnerOf returns the user and the group of a file. ok is false on Windows.
func OwnerOf(fs.FileInfo) (uid, gid int, ok bool) { return 0, 0, false }

// CountLinks returns the number of a file's hard links, or 0 on Windows.
func CountLinks(fs.FileInfo) uint64 { return 0 }
