//go:build linux

package runc

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/sandboxtest"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestMain lets the test binary act as the supervisor of the processes that the tests start.
func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

func open(t *testing.T, c Config) *Sandbox {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	s, err := Open(t.Context(), c)
	testenv.Must(t, err)
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func TestSandbox(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Config{Dir: dir, FastSync: true})
	sandboxtest.Run(t, s)
	for _, left := range []string{"bundles", "state", "secrets"} {
		if entries, err := os.ReadDir(filepath.Join(dir, left)); err != nil || len(entries) != 0 {
			t.Errorf("left in %s: %v, %v", left, entries, err)
		}
	}
}

// The next worker stops the containers that a killed worker left running.
func TestLeftoverContainersAreStopped(t *testing.T) {
	dir := t.TempDir()
	s := open(t, Config{Dir: dir})
	k := s.newContainer(enginetest.BusyboxTree(t), container.Command{Argv: []string{"/bin/sleep", "1000"}, Dir: "/",
		Secrets: []container.Secret{{Target: "/s", Value: []byte("x")}}})
	testenv.Must(t, k.writeBundle())
	testenv.Must(t, exec.Command("runc", k.runcArguments("run", "--detach", "--bundle", k.bundle, k.id)...).Run())
	testenv.Must(t, os.MkdirAll(s.pathTo("state/half-made"), 0o700))
	next, err := Open(t.Context(), Config{Dir: dir})
	testenv.Must(t, err)
	if err := k.callRunc(t.Context(), "state", k.id); err == nil || !strings.Contains(err.Error(), "does not exist") {
		t.Errorf("the container is left: %v", err)
	}
	for _, part := range []string{"state", "bundles", "secrets"} {
		if entries, err := os.ReadDir(next.pathTo(part)); err != nil || len(entries) != 0 {
			t.Errorf("left in %s: %v, %v", part, entries, err)
		}
	}
}

func TestStateOfAnEarlierBootIsDiscarded(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"emptied":         {"state/c/state.json": "", gvisorState + "/c_sandbox:c.state": ""},
		"half written":    {"state/c/state.json": `{"id": "c", "init_`},
		"of another boot": {"state/c/state.json": `{"id": 1}`, gvisorState + "/c_sandbox:c.state": "{}", bootFile: "another"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			for file, text := range files {
				path := filepath.Join(dir, file)
				testenv.Must(t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)))
			}
			if entries, err := os.ReadDir(open(t, Config{Dir: dir}).pathTo("state")); err != nil || len(entries) != 0 {
				t.Errorf("left: %v, %v", entries, err)
			}
		})
	}
}

// Memory over the limit does not go to swap, if the kernel can enforce that.
func TestNoSwap(t *testing.T) {
	s := open(t, Config{Dir: t.TempDir()})
	var out strings.Builder
	const show = "cd /sys/fs/cgroup; for f in memory/memory.memsw.limit_in_bytes memory.swap.max; do if [ -e $f ]; then cat $f; fi; done"
	exit, err := s.Run(t.Context(), enginetest.BusyboxTree(t), container.Command{Argv: []string{"/bin/sh", "-c", show}, Dir: "/",
		Options: container.Options{Limits: container.Limits{Memory: 32 << 20}}}, &out)
	if err != nil || exit.Code != 0 || (out.String() != "" && out.String() != "33554432\n" && out.String() != "0\n") {
		t.Errorf("%+v, %v, %q", exit, err, out.String())
	}
}

// uncountedGroups are cgroups whose count of kills cannot be read.
type uncountedGroups struct{ cgroup.Groups }

func (uncountedGroups) Kills(string) (int64, error) { return 0, syscall.EMFILE }

// An error would hide the failure behind another attempt.
func TestFailureStandsIfKillsCannotBeCounted(t *testing.T) {
	s := open(t, Config{Dir: t.TempDir()})
	s.groups = uncountedGroups{s.groups}
	command := container.Command{Argv: []string{"/bin/sh", "-c", "exit 3"}, Dir: "/"}
	command.Limits.Memory = 64 << 20
	if exit, err := s.Run(t.Context(), enginetest.BusyboxTree(t), command, io.Discard); err != nil || exit.Code != 3 {
		t.Errorf("%+v, %v", exit, err)
	}
}

// groupFiles fakes the files of a machine with cgroup version 2.
type groupFiles map[string]bool

func (f groupFiles) ReadFile(path string) ([]byte, error) {
	if !f[filepath.Base(path)] {
		return nil, fs.ErrNotExist
	}
	return nil, nil
}

func (f groupFiles) WriteFile(path string, _ []byte) error {
	_, err := f.ReadFile(path)
	return err
}

func (groupFiles) MkdirAll(string) error { return nil }
func (groupFiles) Delegated(string) bool { return false }

// If the kernel does not account for swap, runc is not told to limit it: before 1.2, runc would fail.
func TestSwapIsNotCounted(t *testing.T) {
	for _, counts := range []bool{true, false} {
		f := groupFiles{"cgroup.controllers": true, "cgroup.subtree_control": true, "memory.max": true, "memory.swap.max": counts}
		k := &instance{
			Sandbox: &Sandbox{limitSwap: canLimitSwap(f, "/weir-x")},
			Command: container.Command{Options: container.Options{Limits: container.Limits{Memory: 1 << 20}}},
		}
		if limited := k.resourceConfig().Memory.Swap != nil; limited != counts {
			t.Errorf("the kernel counts swap: %v; runc is to limit it: %v", counts, limited)
		}
	}
}
