//go:build unix && !linux

package dirstore

import (
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// flushEntry flushes a file or directory to the drive with a plain fsync. On macOS, File.Sync would
// also empty the drive's own cache, which is too slow to do for each of a cache's files.
func flushEntry(path string, _ fs.DirEntry) error {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		if err := unix.Fsync(int(f.Fd())); err != unix.EINTR {
			return os.NewSyscallError("fsync", err)
		}
	}
}
