// Package nofollow opens, makes and moves directories in a place that a job can write, without
// following any link that the job may have left there. Package tree reads the files below such a
// directory.
package nofollow

import (
	"errors"
	"os"

	"github.com/weirbuild/weir/proto/bundle"
)

// ErrNotDirectory means that a name which should be a directory is a symbolic link or a file.
var ErrNotDirectory = errors.New("a symbolic link or a file, not a directory")

// Create asks Hold to make missing directories.
type Create struct {
	Owner *bundle.Owner // nil: the worker's user
}

// Make creates a directory with mode 0755 and gives it to owner, as if the job had made it. owner
// may be nil.
func Make(dir string, owner *bundle.Owner) error {
	if err := os.Mkdir(dir, 0o755); err != nil || owner == nil {
		return err
	}
	return os.Lchown(dir, owner.UID, owner.GID)
}
