//go:build linux

package userns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/sys/osfile"
)

// The machine's ids that containers use. They lie above those that useradd, systemd and sssd give out,
// and below those that programs take for negative numbers.
const (
	Size    = 1 << 16 // ids in a range
	FirstID = 0x78000000
	LastID  = FirstID + ranges*Size - 1
	ranges  = 2000
)

// runDir holds a lock file for each range, and a directory for each range in use. It is outside the
// worker's state directory because a container's root user must be able to reach the mounts in it.
const runDir = "/run/weir-containers"

// Range is the range of user ids of one container, with a directory for the container's mounts.
type Range struct {
	First uint32 // the machine's id for the container's root user and group

	lock    *os.File
	dir     string // a tmpfs, so that one call unmounts everything
	entries int    // number of entries made in dir
}

// AcquireRange takes a range that no other container of the machine has.
func AcquireRange() (*Range, error) {
	if err := errors.Join(os.MkdirAll(runDir, 0o711), os.Chmod(runDir, 0o711)); err != nil {
		return nil, err
	}
	for number := range ranges {
		r, err := tryLock(number)
		if err != nil {
			return nil, err
		}
		if r == nil {
			continue
		}
		if err := r.mountDir(); err != nil {
			return nil, errors.Join(err, r.Release())
		}
		return r, nil
	}
	return nil, fmt.Errorf("all %d ranges of user ids are in use: run fewer containers on this machine", ranges)
}

// tryLock returns a range, or nil if it is in use.
func tryLock(number int) (*Range, error) {
	dir := filepath.Join(runDir, strconv.Itoa(number))
	lock, err := os.OpenFile(dir+".lock", os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if osfile.TryLockFile(lock) != nil {
		return nil, lock.Close()
	}
	return &Range{First: uint32(FirstID + number*Size), lock: lock, dir: dir}, nil
}

func (r *Range) mountDir() error {
	if err := r.removeDir(); err != nil { // A killed process may have left the directory behind.
		return err
	}
	if err := os.Mkdir(r.dir, 0o700); err != nil {
		return err
	}
	options := fmt.Sprintf("size=64k,mode=0710,gid=%d", r.First)
	err := unix.Mount("weir", r.dir, "tmpfs", dataOnly, options)
	if err == nil { // Make the mount private, so that later mounts below it do not propagate to other mount namespaces.
		err = unix.Mount("", r.dir, "", unix.MS_PRIVATE, "")
	}
	if err != nil {
		return &fs.PathError{Op: "mount tmpfs", Path: r.dir, Err: err}
	}
	return nil
}

// removeDir unmounts and removes the range's directory. It never removes files, because any files
// below the directory belong to what is mounted there.
func (r *Range) removeDir() error {
	for unix.Unmount(r.dir, unix.MNT_DETACH) == nil {
	}
	if err := os.Remove(r.dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Release removes the range's mounts and gives it back. Its processes must have ended.
func (r *Range) Release() error { return errors.Join(r.removeDir(), osfile.UnlockAndClose(r.lock)) }

// RemoveLeftovers removes the mounts of ranges whose processes were killed.
func RemoveLeftovers() error {
	entries, err := os.ReadDir(runDir)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		// Permission is denied to the root of a user namespace, who cannot have left any ranges.
		return nil
	}
	for _, e := range entries {
		number, notRange := strconv.Atoi(e.Name())
		if notRange != nil {
			continue
		}
		r, failure := tryLock(number)
		if r != nil {
			failure = r.Release()
		}
		err = errors.Join(err, failure)
	}
	return err
}
