package dirsync

import (
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestPrepareSeesReadsThatLeaveNoAccessTime(t *testing.T) {
	testenv.NeedRoot(t)
	const throughReadOnlyMount = `unshare -m sh -ec 'mount --bind -o ro sub sub; ls sub; cat sub/lock >deps'`
	f := newPreparingFixture(t, "echo 1 | tee sub/lock >sub/other", throughReadOnlyMount)
	f.checkPrepare("true", true)
	f.checkPrepare("echo 2 >sub/other", false)
	f.checkPrepare("echo 2 >sub/lock", true)
}
