package dirstore

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// MoveIn and MoveOut serve both workspaces and the kept directories of failed jobs. Their argument
// names maps each directory's name in the copy to its name in the attempt's directory.

// MoveIn moves directories of an attempt into the copy's tree. All of the job's processes must have
// ended.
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

// MoveOut moves directories from the copy's tree into an attempt's directory, which must still be
// writable only by the worker. It reports whether it had to change their owner.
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

// Reown changes the owner of all files in dir that belong to dir's present owner. It does nothing
// if to is nil or is that owner already, and reports whether it made a change.
func Reown(dir string, to *bundle.Owner) (isReowned bool, err error) {
	top, err := os.Lstat(dir)
	if err != nil {
		return false, err
	}
	earlier, _, hasOwner := osfile.OwnerOf(top)
	if to == nil || !hasOwner || earlier == to.UID {
		return false, nil
	}
	return true, tree.Reown(dir, to.UID, to.GID, func(uid int) bool { return uid == earlier })
}

func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}
