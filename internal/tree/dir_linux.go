package tree

import (
	"io/fs"

	"golang.org/x/sys/unix"
)

// ReadBirthTime returns when an entry was made. If its file system does not record that, it returns the time of the
// last change, which is never earlier.
func (d Dir) ReadBirthTime(base string) (int64, error) {
	var s unix.Statx_t
	if err := unix.Statx(d.fd, base, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BTIME|unix.STATX_CTIME, &s); err != nil {
		return 0, &fs.PathError{Op: "stat", Path: base, Err: err}
	}
	born := s.Ctime
	if s.Mask&unix.STATX_BTIME != 0 {
		born = s.Btime
	}
	return toNanoseconds(born.Sec, int64(born.Nsec)), nil
}
