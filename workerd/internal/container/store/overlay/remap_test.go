//go:build linux && !quick

package overlay_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/store/overlay"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestRemapShiftsOwnersAndRestoresThem(t *testing.T) {
	enginetest.NeedUserNamespaces(t)
	check := func(err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	ownerOf := func(dir string) uint32 {
		t.Helper()
		var stat syscall.Stat_t
		check(syscall.Stat(filepath.Join(dir, "file"), &stat))
		return stat.Uid
	}
	for kernel, open := range map[string]func(string) (*overlay.Store, error){"new": overlay.Open, "older": overlay.OpenLegacy} {
		s, err := open(t.TempDir())
		check(err)
		base, err := s.Create("base", "")
		check(err)
		check(errors.Join(os.WriteFile(filepath.Join(base.Dir(), "file"), nil, 0o600), base.Commit()))
		draft, err := s.Create("next", "base")
		check(err)
		ids, err := userns.AcquireRange()
		check(err)
		mapped, restore, err := s.Remap(draft.Dir(), ids)
		check(err)
		if got := ownerOf(mapped); got != ids.First {
			t.Errorf("%s kernel: root's file belongs to %d, want %d", kernel, got, ids.First)
		}
		check(errors.Join(os.Chown(filepath.Join(mapped, "file"), int(ids.First+7), -1), ids.Release(), restore()))
		if got := ownerOf(draft.Dir()); got != 7 {
			t.Errorf("%s kernel: afterwards it belongs to %d, want 7", kernel, got)
		}
		check(errors.Join(draft.Commit(), s.Close()))
	}
	noMounts(t)
}

// Commit waits for files that are open only briefly. A process that the worker starts holds all the
// worker's open files for a moment.
func TestCommitWaitsForBrieflyOpenFiles(t *testing.T) {
	testenv.NeedRoot(t)
	check := func(err error) {
		t.Helper()
		testenv.Must(t, err)
	}
	s, err := overlay.Open(t.TempDir())
	check(err)
	defer func() { check(s.Close()) }()
	base, err := s.Create("base", "")
	check(err)
	check(base.Commit())
	draft, err := s.Create("next", "base")
	check(err)
	holder := exec.Command("sleep", "0.1")
	holder.Dir = draft.Dir()
	check(holder.Start())
	check(errors.Join(draft.Commit(), holder.Wait()))
}
