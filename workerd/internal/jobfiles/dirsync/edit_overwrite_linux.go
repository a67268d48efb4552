package dirsync

import (
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/tree"
)

// maxOverwrittenBytes is the largest file that overwriteFile overwrites in place. It limits how
// long the file lease blocks the job's programs.
const maxOverwrittenBytes = 4 << 20

// overwriteFile copies a staged file into the existing file of that name, since "node --watch" and
// others watch only that inode. A file lease ensures that nobody sees a half-written file: the
// kernel grants the lease only if nobody else has the file open, and then blocks those who open it.
// It reports whether it has succeeded; if not, the file must be replaced by a rename.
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

// openForOverwrite opens the existing file for writing, if it is safe to overwrite in place. It
// refuses a file with other hard links, which may be outside the workspace.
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
	hasSameAttributes := has.Uid == wants.Uid && has.Mode == wants.Mode
	if has.Nlink != 1 || !hasSameAttributes || wants.Size > maxOverwrittenBytes {
		return nil, errors.ErrUnsupported
	}
	// O_NONBLOCK: do not wait if the job holds a lease on the file
	return os.OpenFile(formatOpenPath(found), os.O_WRONLY|unix.O_NONBLOCK, 0)
}
