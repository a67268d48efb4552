//go:build linux

package enginetest

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

// HangDirectory covers a directory with a FUSE mount that has no server, until repair is called.
func HangDirectory(t *testing.T, dir string) (repair func()) {
	testenv.NeedRoot(t)
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Skipf("this machine has no FUSE: %v", err)
	}
	if err := unix.Mount("none", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other", device)); err != nil {
		testenv.Must(t, unix.Close(device))
		t.Skipf("this machine cannot mount FUSE: %v", err)
	}
	repair = sync.OnceFunc(func() { testenv.Must(t, errors.Join(unix.Close(device), unix.Unmount(dir, unix.MNT_DETACH))) })
	t.Cleanup(repair)
	return repair
}
