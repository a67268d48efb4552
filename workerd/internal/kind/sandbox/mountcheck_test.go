//go:build linux

package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weirbuild/weir/internal/testenv"
)

// hangDirectory covers a directory with a FUSE mount that has no server, until repair is called.
func hangDirectory(t *testing.T, dir string) (repair func()) {
	testenv.NeedRoot(t)
	device, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Skipf("this machine has no FUSE: %v", err)
	}
	if err := unix.Mount("none", dir, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device)); err != nil {
		testenv.Must(t, unix.Close(device))
		t.Skipf("this machine cannot mount FUSE: %v", err)
	}
	repair = sync.OnceFunc(func() { testenv.Must(t, errors.Join(unix.Close(device), unix.Unmount(dir, unix.MNT_DETACH))) })
	t.Cleanup(repair)
	return repair
}

func TestHungMountMakesTheWorkerUnreadyAndHoldsNoJob(t *testing.T) {
	t.Parallel()
	share := t.TempDir()
	source := filepath.Join(share, "sdk")
	testenv.Must(t, os.Mkdir(source, 0o755))
	mounts := &HostMounts{List: []HostMount{{t.TempDir(), "/sound"}, {source, "/sdk"}}}
	e := &Executor{cfg: Config{HostMounts: mounts}}
	repair := hangDirectory(t, share)

	hung := mounts.joinCheck()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := mounts.listBinds(cancelled); err == nil {
		t.Error("a cancelled job gets the mounts")
	}
	if err := mounts.Check(); err != nil {
		t.Errorf("the worker does not start: %v", err)
	}
	want := source + " has not answered"
	if _, err := mounts.listBinds(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("a job gets %v", err)
	}
	if why := e.Unready(); !strings.Contains(why, want) {
		t.Errorf("the worker is unready because of %q", why)
	}
	if mounts.joinCheck() != hung {
		t.Error("a second check has started")
	}

	repair()
	testenv.WaitUntil(t, "the worker to be ready", func() bool { return e.Unready() == "" })
	if binds, err := mounts.listBinds(t.Context()); err != nil || len(binds) != 2 {
		t.Errorf("after the repair, a job gets %v, %v", binds, err)
	}
}
