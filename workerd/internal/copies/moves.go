package copies

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// Workspaces and the directories of failed jobs share these moves. names has the name of each directory in the
// attempt's, by its name in the copy.

// MoveIn moves directories of an attempt into the copy's tree. None of the job's processes may be left.
func (c *Copy) MoveIn(attemptDir string, names map[string]string) error {
	if err := AllowChanges(attemptDir); err != nil {
		return err
	}
	for inCopy, inAttempt := range names {
		to := filepath.Join(c.TreeDir(), inCopy)
		if err := os.Rename(filepath.Join(attemptDir, inAttempt), to); err != nil {
			return err
		}
		if !isDir(to) {
			return fmt.Errorf("%s is a symbolic link or a file, not a directory", inAttempt)
		}
	}
	return nil
}

// MoveOut moves directories of the copy's tree into an attempt's, which only the worker may write yet. It reports
// whether it had to give them to another owner.
func (c *Copy) MoveOut(attemptDir string, names map[string]string, owner *bundle.Owner) (isReowned bool, err error) {
	for inCopy, inAttempt := range names {
		from, to := filepath.Join(c.TreeDir(), inCopy), filepath.Join(attemptDir, inAttempt)
		hasNewOwner, err := Reown(from, owner)
		if err == nil {
			err = os.RemoveAll(to)
		}
		if err == nil {
			err = os.Rename(from, to)
		}
		if err != nil {
			return false, err
		}
		isReowned = isReowned || hasNewOwner
	}
	return isReowned, nil
}

// AllowChanges lets the owner of a directory move it and change its entries. Root needs no permission.
func AllowChanges(dir string) error {
	if os.Geteuid() == 0 {
		return nil
	}
	info, err := os.Stat(dir)
	if err != nil || info.Mode()&0o700 == 0o700 {
		return err
	}
	return os.Chmod(dir, info.Mode()|0o700)
}

// Reown gives the files of a directory's owner to another one, and reports whether that differs. to may be nil.
func Reown(dir string, to *bundle.Owner) (isReowned bool, err error) {
	top, err := os.Lstat(dir)
	if err != nil {
		return false, err
	}
	earlier, _, hasOwner := fsutil.OwnerOf(top)
	if to == nil || !hasOwner || earlier == to.UID {
		return false, nil
	}
	return true, tree.Reown(dir, to.UID, to.GID, func(uid int) bool { return uid == earlier })
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
