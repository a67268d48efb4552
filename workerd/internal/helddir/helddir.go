// Package helddir opens, makes and moves directories in a place that a job can write, without following a link that it
// may have left there. Reading the files below such a directory is the job of package tree.
package helddir

import (
	"errors"
	"os"

	"github.com/weirbuild/weir/proto/bundle"
)

// ErrNotDirectory says what a name is, if a directory was expected.
var ErrNotDirectory = errors.New("a symbolic link or a file, not a directory")

// Create asks Hold to make missing directories.
type Create struct {
	Owner *bundle.Owner // nil: the worker's user
}

// Make makes a directory as a job would. owner may be nil.
func Make(dir string, owner *bundle.Owner) error {
	if err := os.Mkdir(dir, 0o755); err != nil || owner == nil {
		return err
	}
	return os.Lchown(dir, owner.UID, owner.GID)
}
