//go:build linux && !quick

package overlay_test

import (
	"os"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/store/storetest"
)

func TestStore(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	storetest.Run(t, func(root string) (container.Store, error) { return overlay.Open(root) })
	noMounts(t)
}

// Older kernels mount layers with a different system call.
func TestStoreOfOlderKernels(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	storetest.Run(t, func(root string) (container.Store, error) { return overlay.OpenLegacy(root) })
	noMounts(t)
}

func TestDeletedTreeSaysWhatToDo(t *testing.T) {
	testenv.NeedRoot(t)
	s, err := overlay.Open(t.TempDir())
	testenv.Must(t, err)
	if _, err := s.Create("next", "deleted"); err == nil || !strings.Contains(err.Error(), "restart the worker") {
		t.Errorf("%v", err)
	}
	testenv.Must(t, s.Close())
}

func noMounts(t *testing.T) {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil || strings.Contains(string(mounts), os.TempDir()+"/"+t.Name()) {
		t.Errorf("mounts were left: %v", err)
	}
}
