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
