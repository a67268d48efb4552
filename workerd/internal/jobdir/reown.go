package jobdir

import (
	"cmp"
	"os"

	"github.com/weirbuild/weir/internal/fsutil"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// reownCheckout gives a container's user, or the worker's if that is nil, the files that the worker or an
// earlier job's user has in a checkout.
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
	return tree.Reown(dir, to.UID, to.GID, func(uid int) bool { return uid != to.UID && (uid == earlier || uid == os.Getuid()) })
}
