package jobfiles

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/proto/bundle"
)

// Workspaces and the directories of failed jobs share these moves. names has the name of each directory in the
// attempt's, by its name in the copy.

// moveIn moves directories of an attempt into the copy's tree. None of the job's processes may be left.
func (c *cacheCopy) moveIn(attemptDir string, names map[string]string) error {
	if err := allowChanges(attemptDir); err != nil {
		return err
	}
	for inCopy, inAttempt := range names {
		to := filepath.Join(c.treeDir(), inCopy)
		if err := os.Rename(filepath.Join(attemptDir, inAttempt), to); err != nil {
			return err
		}
		if !isDir(to) {
			return fmt.Errorf("%s is %w", inAttempt, errNotDirectory)
		}
	}
	return nil
}

// moveOut moves directories of the copy's tree into an attempt's, which only the worker may write yet. It reports
// whether it had to give them to another owner.
func (c *cacheCopy) moveOut(attemptDir string, names map[string]string, owner *bundle.Owner) (isReowned bool, err error) {
	for inCopy, inAttempt := range names {
		from, to := filepath.Join(c.treeDir(), inCopy), filepath.Join(attemptDir, inAttempt)
		hasNewOwner, err := reownTree(from, owner)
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
