//go:build unix

package bundle

import (
	"io/fs"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// openNonblocking keeps an open from waiting for the other end of a named pipe.
const openNonblocking = syscall.O_NONBLOCK

// identifyHardLink returns the identity of a file that has several names.
func identifyHardLink(info fs.FileInfo) (id fileID, ok bool) {
	stat, ok := info.Sys().(*syscall.Stat_t)
	if !ok || stat.Nlink < 2 {
		return id, false
	}
	return fileID{device: uint64(stat.Dev), inode: stat.Ino}, true
}

func setLinkTime(dir *os.Root, base string, modTime time.Time) error {
	t, err := unix.TimeToTimespec(modTime)
	if err != nil {
		return err
	}
	f, err := dir.Open(".")
	if err != nil {
		return err
	}
	defer f.Close()
	return unix.UtimesNanoAt(int(f.Fd()), base, []unix.Timespec{t, t}, unix.AT_SYMLINK_NOFOLLOW)
}

// isLocalName reports whether name means the same on this system as in a bundle.
func isLocalName(string) bool { return true }
