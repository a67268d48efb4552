package osfile

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// SyncData returns once a file's data is on disk. It does not wait for metadata such as times.
func SyncData(f *os.File) error {
	for {
		if err := unix.Fdatasync(int(f.Fd())); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// StartWriteback asks the kernel to start writing n bytes at off, so that a later SyncData has less to
// wait for. It is only a hint.
func StartWriteback(f *os.File, off, n int64) {
	_ = unix.SyncFileRange(int(f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE) // SyncData reports errors
}
