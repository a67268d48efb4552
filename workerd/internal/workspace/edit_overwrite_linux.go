package workspace

import (
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/tree"
)

// maxOverwrittenBytes limits how long the job's programs wait for a lease.
const maxOverwrittenBytes = 4 << 20

// overwriteFile copies a staged file into the one that has its name, since node --watch and others watch only that
// inode. A lease ensures that nobody sees half of it: the kernel grants one only if nobody else has the file open, and
// then delays those who open it. It reports whether it has succeeded; if not, the file must be replaced.
func overwriteFile(dir tree.Dir, base, stagedPath string, modified time.Time) bool {
	staged, err := os.Open(stagedPath)
	if err != nil {
		return false
	}
	defer staged.Close()
	file, err := openForOverwrite(dir, base, staged)
	if err != nil {
		return false
	}
	defer file.Close()
	if _, err := unix.FcntlInt(file.Fd(), unix.F_SETLEASE, unix.F_WRLCK); err != nil {
		return false
	}
	size, err := io.Copy(file, staged)
	return err == nil && file.Truncate(size) == nil && os.Chtimes(formatOpenPath(file), time.Time{}, modified) == nil
}

// openForOverwrite refuses a file with another name, which may be outside the workspace.
func openForOverwrite(dir tree.Dir, base string, staged *os.File) (*os.File, error) {
	found, err := dir.Open(base)
	if err != nil {
		return nil, err
	}
	defer found.Close()
	var has, wants unix.Stat_t
	if err := errors.Join(unix.Fstat(int(found.Fd()), &has), unix.Fstat(int(staged.Fd()), &wants)); err != nil {
		return nil, err
	}
	if has.Nlink != 1 || has.Uid != wants.Uid || has.Mode != wants.Mode || wants.Size > maxOverwrittenBytes {
		return nil, errors.ErrUnsupported
	}
	return os.OpenFile(formatOpenPath(found), os.O_WRONLY|unix.O_NONBLOCK, 0) // without waiting for a lease of the job's
}
