// Package diskspace watches disks, prunes caches when space runs short, and reserves
// space for what must be written even on a full disk.
package diskspace

import (
	"errors"
	"fmt"
	"math"
	"os"

	"golang.org/x/sys/unix"
)

// Reserve allocates a file's blocks up to an offset without changing its size, and returns the offset
// reached. If the file system cannot reserve space, it returns the largest offset, so that callers do
// not try again.
func Reserve(f *os.File, upTo int64) (kept int64, err error) {
	for {
		err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, upTo)
		switch {
		case err == nil:
			return upTo, nil
		case errors.Is(err, unix.EINTR):
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return math.MaxInt64, nil
		default:
			return 0, fmt.Errorf("reserve space for %s: %w", f.Name(), err)
		}
	}
}

// IsFull reports whether an error means that a disk is full or a quota is exceeded.
func IsFull(err error) bool {
	return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT)
}

// Usage returns the size of a directory's disk, and how much of it users other than root
// can still use.
func Usage(dir string) (free, size int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, 0, fmt.Errorf("read free space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * st.Bsize, int64(st.Blocks) * st.Bsize, nil
}

// Full returns a message if a directory's disk is nearly full, which may explain an error, and ""
// otherwise.
func Full(dir string) string { return Shortage(dir, 1<<20) }

// Shortage returns a message if a directory's disk has fewer than least bytes free for users other than
// root, or an equally small share of its inodes. Otherwise it returns "".
func Shortage(dir string, least int64) string {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); errors.Is(err, unix.ENOENT) {
		return "" // the code that uses the directory creates it or reports the error
	} else if err != nil {
		return fmt.Sprintf("cannot read the free space of %s: %v", dir, err)
	}
	free, inodes := int64(st.Bavail)*st.Bsize, uint64(0)
	if size := float64(st.Blocks) * float64(st.Bsize); size > 0 {
		inodes = uint64(min(1, float64(least)/size) * float64(st.Files))
	}
	switch {
	case free < least:
		return fmt.Sprintf("the disk of %s is nearly full: %d MiB free, at least %d MiB required", dir, free>>20, least>>20)
	case st.Ffree < inodes || least > 0 && st.Files > 0 && st.Ffree == 0:
		return fmt.Sprintf("the disk of %s is nearly full: %d inodes free, at least %d required: remove files", dir, st.Ffree, max(inodes, 1))
	}
	return ""
}
