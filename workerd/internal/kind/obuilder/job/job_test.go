//go:build linux

package job_test

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/internal/process/cgrouptest"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestMain lets the test binary act as the supervisor of the processes that the tests start.
func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

func TestOutcomes(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	engine, err := linux.Open(t.Context(), linux.Config{
		Dir:     t.TempDir(),
		Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: enginetest.ServeBusybox(t), Plain: true}},
	})
	testenv.Must(t, err)
	t.Cleanup(func() {
		if err := engine.Close(); err != nil {
			t.Error(err)
		}
	})
	t.Setenv("JOB_TEST_PASSED", "yes")
	e, err := job.New(job.Config{
		Settings: jobdir.Settings{
			WorkDir: filepath.Join(t.TempDir(), "work"),
			PassEnv: []string{"JOB_TEST_PASSED", "JOB_TEST_UNSET"},
			Log:     hclog.NewNullLogger(),
		},
		Builder: obuilder.Builder{Engine: engine.Engine},
	})
	testenv.Must(t, err)
	t.Run("processes at the time limit", func(t *testing.T) {
		var log strings.Builder
		spec := &pb.JobSpec{
			Kind: &pb.JobSpec_Obuilder{
				Obuilder: &pb.ObuilderJob{Spec: `((from busybox) (shell /bin/sh -c) (run (shell "sleep $((1000+3)); :")))`},
			},
		}
		for limit := time.Second; !strings.Contains(log.String(), "    sleep 1003\n"); limit *= 3 { // a busy machine needs longer
			if o, err := executor.Timed(e).Run(t.Context(), executor.Task{Lease: 7, Spec: spec, TimeLimit: limit}, &log); err != nil || limit > 20*time.Second {
				t.Fatalf("%v, %v; log:\n%s", o, err, &log)
			}
		}
	})
	t.Run("usage of the steps that run", func(t *testing.T) {
		text := `((from busybox) (shell /bin/sh -c) (run (shell "dd if=/dev/zero bs=100M count=1 >/dev/null")) (run (shell "true")))`
		measure := func() *pb.Usage {
			meter := new(usage.Meter)
			task := executor.Task{Lease: 7, Spec: &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: text}}}}
			if o, err := e.Run(usage.WithMeter(t.Context(), meter), task, io.Discard); o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
				t.Fatalf("%v, %v", o, err)
			}
			return meter.Total()
		}
		used := measure()
		if peak := used.GetPeakMemoryBytes() >> 20; peak < cgrouptest.LeastPeak(100) || peak > 130 || used.GetCpuMs() == 0 {
			t.Errorf("100 MiB: %v", used)
		}
		if used := measure(); used != nil {
			t.Errorf("from the cache: %v", used)
		}
	})
	for name, c := range map[string]struct {
		script string
		cause  error // the attempt is stopped with this cause once it prints
		kind   pb.OutcomeKind
		says   string
		fails  error
	}{
		"success":     {script: "[ $JOB_TEST_PASSED-${JOB_TEST_UNSET-unset} = yes-unset ]", kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, says: "based on "},
		"bad spec":    {script: `") (rnu "`, kind: pb.OutcomeKind_OUTCOME_FAILED, says: "line 2, column "},
		"failure":     {script: "exit 3", kind: pb.OutcomeKind_OUTCOME_FAILED, says: "3"},
		"our fault":   {script: "echo never", fails: exec.ErrNotFound},
		"cancelled":   {script: "echo begun; sleep 1000", cause: executor.ErrCancelled, kind: pb.OutcomeKind_OUTCOME_CANCELLED},
		"fenced":      {script: "echo begun; sleep 1001", cause: executor.ErrFenced, fails: executor.ErrFenced},
		"out of time": {script: "echo begun; sleep 1002", cause: &executor.TimeLimitError{Limit: 1}, kind: pb.OutcomeKind_OUTCOME_TIMED_OUT},
	} {
		t.Run(name, func(t *testing.T) {
			if c.fails == exec.ErrNotFound {
				t.Setenv("PATH", t.TempDir()) // so that runc is not found
			}
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			left := ""
			task := executor.Task{Lease: 7, CacheLeft: func(id string) { left = id }, Spec: &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{
				Obuilder: &pb.ObuilderJob{Spec: "((from busybox) (shell /bin/sh -c)\n (run (shell \"" + c.script + "\")))"}}}}
			o, err := e.Run(ctx, task, firstWriteHook(func() {
				if c.cause != nil {
					cancel(c.cause)
				}
			}))
			if !errors.Is(err, c.fails) || (err == nil) != (c.fails == nil) {
				t.Fatalf("%v, %v", o, err)
			}
			if o.GetKind() != c.kind || !strings.Contains(o.GetMessage(), c.says) || (o.GetOutput() != "") != (c.kind == pb.OutcomeKind_OUTCOME_SUCCEEDED) {
				t.Errorf("%v", o)
			}
			if (left == "") != (name == "bad spec") || (o.GetOutput() != "" && o.GetOutput() != left) {
				// Every job with a valid spec leaves at least its base image as a cache.
				t.Errorf("%q is left of %v", left, o)
			}
		})
	}
}

// firstWriteHook is a log that calls a function once a step has printed to it.
type firstWriteHook func()

func (s firstWriteHook) Write(p []byte) (int, error) {
	if strings.Contains("\n"+string(p), "\nbegun\n") {
		s()
	}
	return len(p), nil
}

// scopeRecorder records the scopes in which jobs are built.
type scopeRecorder struct {
	job.Builder
	seen []string
}

func (s *scopeRecorder) Build(_ context.Context, r obuilder.Request, _ io.Writer) (string, error) {
	s.seen = append(s.seen, r.Scope)
	return "", nil
}

// A job uses the cache scope that the cluster assigns, and no other.
func TestCacheScope(t *testing.T) {
	s := &scopeRecorder{}
	e, err := job.New(job.Config{Settings: jobdir.Settings{WorkDir: filepath.Join(t.TempDir(), "work"), Log: hclog.NewNullLogger()}, Builder: s})
	testenv.Must(t, err)
	for i, scope := range []string{"ann", "bob"} {
		task := executor.Task{Lease: uint64(i), CacheScope: scope, Spec: &pb.JobSpec{Kind: &pb.JobSpec_Obuilder{Obuilder: &pb.ObuilderJob{Spec: "((from a))"}}}}
		if _, err := e.Run(t.Context(), task, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	if !slices.Equal(s.seen, []string{"ann", "bob"}) {
		t.Errorf("the jobs were built in the scopes %q", s.seen)
	}
}

// Checkouts that a killed worker left are removed at the next start.
func TestLeftoverCheckoutsAreRemoved(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "work")
	testenv.Must(t, os.MkdirAll(filepath.Join(dir, "attempt-3", "checkout"), 0o700))
	if _, err := job.New(job.Config{Settings: jobdir.Settings{WorkDir: dir}}); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(dir)
	left, listErr := os.ReadDir(dir)
	if err != nil || listErr != nil || len(left) != 0 || info.Mode().Perm() != 0o711 {
		t.Errorf("%v, %v, %v, %v", info.Mode(), left, err, listErr)
	}
}

func TestWorkDirOutOfReach(t *testing.T) {
	closed := filepath.Join(t.TempDir(), "closed")
	testenv.Must(t, os.Mkdir(closed, 0o700))
	_, err := job.New(job.Config{Settings: jobdir.Settings{
		WorkDir: filepath.Join(closed, "work"),
		JobUser: &supervise.User{Name: "other", UID: uint32(os.Getuid()) + 1, GID: 65534},
	}})
	if err == nil || !strings.Contains(err.Error(), "may not pass "+closed) {
		t.Error(err)
	}
}
