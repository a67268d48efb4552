package isolation

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/workerd/misconfig"
)

// uidLockFile is an empty file that is used only for byte-range locks. Each worker of a machine
// locks the bytes whose offsets are its user ids.
const uidLockFile = "/run/weir-job-uids.lock"

// Reserve keeps other workers of this machine from using the ids until release is called.
func (r UIDRange) Reserve() (release func(), err error) {
	f, err := os.OpenFile(uidLockFile, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, misconfig.Path(fmt.Errorf("reserve --job-uids: %w", err))
	}
	release = func() {
		// After Close alone, a child that is being started would hold the lock until its exec.
		_ = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK})
		_ = f.Close() // nothing was written
	}
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: int64(r.First), Len: int64(r.Len())})
	if err == nil {
		return release, nil
	}
	release()
	if errors.Is(err, unix.EAGAIN) {
		return nil, misconfig.Errorf("another worker of this machine uses ids of --job-uids %s: give each worker its own", &r)
	}
	return nil, fmt.Errorf("reserve --job-uids: %w", err)
}
