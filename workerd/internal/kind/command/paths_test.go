//go:build linux

package command

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/trash"
	"github.com/weirbuild/weir/workerd/supervise"
)

const printPaths = `echo "$(pwd -P) $WEIR_CHECKOUT $HOME $TMPDIR" $(ls -A . "$HOME" | grep mine); touch mine "$HOME/mine"`

func pathsIn(e *Executor, name string) string {
	return fmt.Sprintf("%[1]s/checkout %[1]s/checkout %[1]s/home %[1]s/tmp\n", filepath.Join(e.area.WorkDir, name))
}

func TestPathsRepeatAlsoForConcurrentJobs(t *testing.T) {
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		e := newExecutor(t, r, func(c *Config) { c.Paths = AutoPaths })
		e.engineSockets = nil
		first, second := pathsIn(e, "attempt-1"), pathsIn(e, "attempt-2")
		if r.Mode.HasNamespaces() {
			first, second = pathsIn(e, "job"), pathsIn(e, "job")
		}
		for range 2 {
			beside := ""
			log := &firstWriteHook{do: func() { _, beside = run(t, e, script(printPaths)) }}
			if _, err := e.Run(t.Context(), task(script(printPaths+"; echo ready")), log); err != nil {
				t.Fatal(err)
			}
			if log.String() != first+"ready\n" || beside != second {
				t.Errorf("have %q and %q, want %q and %q", log.String(), beside, first, second)
			}
		}
		wantNothingLeft(t, e)
	})
}

func TestPathsAreTheHostsForJobsWithAContainerEngine(t *testing.T) {
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		if !r.Mode.HasNamespaces() {
			if _, err := New(Config{
				Settings: jobdir.Settings{WorkDir: openDir(t), JobUser: jobUser()},
				Runner:   r,
				Paths:    SamePaths,
			}); err == nil || !strings.Contains(err.Error(), "--job-paths") {
				t.Errorf("the same paths without mounts: %v", err)
			}
			return
		}
		e := newExecutor(t, r, func(c *Config) { c.Paths = AutoPaths })
		socket := filepath.Join(openDir(t), "docker.sock")
		e.engineSockets = []string{socket}
		want := func(name string, env ...*pb.EnvVar) {
			t.Helper()
			if _, log := run(t, e, script(printPaths, env...)); log != pathsIn(e, name) {
				t.Errorf("have %q, want paths in %s", log, name)
			}
		}
		if err := os.WriteFile(socket, nil, 0o400); err != nil {
			t.Fatal(err)
		}
		want("job")
		want("attempt-1", &pb.EnvVar{Name: "DOCKER_HOST", Value: "unix://" + socket})
		if err := os.Chmod(socket, 0o666); err != nil {
			t.Fatal(err)
		}
		want("attempt-1")
		e.paths = SamePaths
		want("job")
	})
}

func TestResultDoesNotWaitForDeletion(t *testing.T) {
	eachMode(t, func(t *testing.T, r *supervise.Runner) {
		e := newExecutor(t, r, func(c *Config) { c.Trash = trash.New(4, 0, hclog.NewNullLogger()) })
		if _, err := e.Run(t.Context(), task(script("echo private > file")), io.Discard); err != nil {
			t.Fatal(err)
		}
		files, err := filepath.Glob(filepath.Join(e.area.WorkDir, "*", "*", "checkout", "file"))
		if err != nil || len(files) != 1 {
			t.Fatalf("files that wait: %v, %v", files, err)
		}
		if _, log := run(t, e, script("cat "+files[0])); strings.Contains(log, "private") && (e.area.JobUser != nil || r.Mode.HasNamespaces()) {
			t.Errorf("the next job read %q", log)
		}
		e.area.Trash = nil // as after a crash
		if err := errors.Join(jobdir.RemoveAttempts(e.area.WorkDir), e.area.Trash.Resume(e.area.WorkDir)); err != nil {
			t.Fatal(err)
		}
		wantNothingLeft(t, e)
	})
}
