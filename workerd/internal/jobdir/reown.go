package jobdir

import (
	"cmp"
	"os"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/tree"
	"github.com/weirbuild/weir/proto/bundle"
)

// reownCheckout gives a checkout to a container's user or, if user is nil, to the worker's user. It
// changes only the files that belong to the worker or to the checkout's previous owner.
func reownCheckout(dir string, user *bundle.Owner) error {
	top, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	earlier, _, _ := osfile.OwnerOf(top)
	if user == nil && earlier == os.Getuid() {
		return nil
	}
	to := cmp.Or(user, &bundle.Owner{UID: os.Getuid(), GID: os.Getgid()})
	return tree.Reown(dir, to.UID, to.GID, func(uid int) bool { return uid != to.UID && (uid == earlier || uid == os.Getuid()) })
}
