//go:build unix

package osfile

import (
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

const noFollow = unix.O_NOFOLLOW

// OpenFile is like os.OpenFile. Use it for a file that may be renamed or removed while it is open,
// which needs special flags on Windows.
func OpenFile(path string, flag int, mode fs.FileMode) (*os.File, error) {
	return os.OpenFile(path, flag, mode)
}

// SyncFile returns once the file at path is on disk.
func SyncFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// IsSameDisk reports whether two files are on one file system.
func IsSameDisk(a, b string) bool {
	var x, y unix.Stat_t
	return unix.Stat(a, &x) == nil && unix.Stat(b, &y) == nil && x.Dev == y.Dev
}

// SpaceOf returns the disk space that a file takes, in bytes.
func SpaceOf(info fs.FileInfo) int64 { return info.Sys().(*syscall.Stat_t).Blocks * 512 }

// SetDirMode sets the mode of a directory.
func SetDirMode(dir string, mode fs.FileMode) error {
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() == mode {
		return err
	}
	return os.Chmod(dir, mode)
}

func tryLock(f *os.File, how int) error {
	if how == Shared {
		return unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	}
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}

func releaseLock(f *os.File) {
	_ = unix.Flock(int(f.Fd()), unix.LOCK_UN) // if this fails, the lock ends with the file's last copy
}

// OwnerOf returns the user and the group of a file. ok is false on Windows.
func OwnerOf(info fs.FileInfo) (uid, gid int, ok bool) {
	stat := info.Sys().(*syscall.Stat_t)
	return int(stat.Uid), int(stat.Gid), true
}

// CountLinks returns the number of a file's hard links, or 0 on Windows.
func CountLinks(info fs.FileInfo) uint64 { return uint64(info.Sys().(*syscall.Stat_t).Nlink) }
