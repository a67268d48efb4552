//go:build linux

package sandbox

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestHungMountMakesTheWorkerUnreadyAndHoldsNoJob(t *testing.T) {
	t.Parallel()
	share := t.TempDir()
	source := filepath.Join(share, "sdk")
	testenv.Must(t, os.Mkdir(source, 0o755))
	mounts := &HostMounts{List: []HostMount{{t.TempDir(), "/sound"}, {source, "/sdk"}}}
	e := &Executor{cfg: Config{HostMounts: mounts}}
	repair := enginetest.HangDirectory(t, share)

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
