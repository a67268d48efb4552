//go:build linux

package sandbox_test

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
)

const waitForDamage = "echo waiting; until [ -e damaged ]; do sleep 0.01; done; "

// bundleDamager is a log that damages the runtime's files of a job that runs waitForDamage.
type bundleDamager struct {
	*fixture
	damage func(bundle string) error
}

func (d bundleDamager) Write(text []byte) (int, error) {
	if string(text) == "waiting\n" {
		bundles, _ := filepath.Glob(filepath.Join(d.dir, "engine/sandbox/bundles/*"))
		checkouts, _ := filepath.Glob(filepath.Join(d.dir, "work/attempt-*/checkout"))
		if err := errors.Join(d.damage(bundles[0]), os.Mkdir(filepath.Join(checkouts[0], "damaged"), 0o700)); err != nil {
			d.Error(err)
		}
	}
	return len(text), nil
}

// An error would make the cluster run a deployment again, or hide a failure behind another attempt.
func TestErrorAfterTheCommandKeepsItsResult(t *testing.T) {
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		b := newFixtureIn(t, dir, container.Limits{})
		hideLog := func(bundle string) error {
			log := filepath.Join(bundle, "runc.log")
			return errors.Join(os.RemoveAll(log), os.Mkdir(log, 0o700))
		}
		o, err := b.executor.Run(t.Context(), b.task(shell(waitForDamage+"true")), bundleDamager{b, hideLog})
		if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("with an unreadable log of runc: %v, %v", o, err)
		}
		o, err = b.executor.Run(t.Context(), b.task(shell(waitForDamage+"exit 3")), bundleDamager{b, hideLog})
		if err != nil || o.ExitCode != 3 {
			t.Errorf("a failure with an unreadable log of runc: %v, %v", o, err)
		}
		var mount string
		preventRemoval := func(bundle string) error {
			mount = filepath.Join(bundle, "busy")
			return errors.Join(os.Mkdir(mount, 0o700), syscall.Mount("weir-test", mount, "tmpfs", 0, ""))
		}
		o, err = b.executor.Run(t.Context(), b.task(shell(waitForDamage+"exit 3")), bundleDamager{b, preventRemoval})
		testenv.Must(t, syscall.Unmount(mount, 0))
		if err != nil || o.ExitCode != 3 {
			t.Errorf("with a container that cannot be removed: %v, %v", o, err)
		}
	})
}
