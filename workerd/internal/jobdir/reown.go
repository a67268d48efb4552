package jobdir

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/proto/bundle"
)

// reownCheckout gives a container's user, or the worker's if that is nil, the files that the worker or an
// earlier job's user has in a checkout. It leaves the others alone, so that they do not look changed.
func reownCheckout(dir string, user *bundle.Owner) error {
	top, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	earlier, _, _ := fsutil.OwnerOf(top)
	if user == nil && earlier == os.Getuid() {
		return nil
	}
	to := cmp.Or(user, &bundle.Owner{UID: os.Getuid(), GID: os.Getgid()})
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || path == dir {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		if uid, _, _ := fsutil.OwnerOf(info); uid == to.UID || uid != earlier && uid != os.Getuid() {
			return nil
		}
		return os.Lchown(path, to.UID, to.GID)
	})
	if err != nil {
		return err
	}
	return os.Lchown(dir, to.UID, to.GID) // last, so that the next job repeats a walk that was cut short
}
