//go:build linux

package sandbox_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/diskspace/disktest"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/supervise"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// TestMain lets the test binary act as the supervisor of the processes that the tests start.
func TestMain(m *testing.M) {
	supervise.Main()
	os.Exit(m.Run())
}

// fixture is an executor of real parts: runc, and a registry with busybox.
type fixture struct {
	*testing.T
	executor *sandbox.Executor
	engine   *linux.Engine
	registry string
	dir      string
	lease    uint64
	config   sandbox.Config
}

func newFixture(t *testing.T, limits container.Limits) *fixture {
	t.Helper()
	return newFixtureIn(t, t.TempDir(), limits)
}

func newFixtureIn(t *testing.T, dir string, limits container.Limits) *fixture {
	t.Helper()
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	t.Setenv("SANDBOX_TEST_PASSED", "passed")
	b := &fixture{T: t, dir: dir, registry: enginetest.ServeBusybox(t)}
	engine, err := linux.Open(t.Context(), linux.Config{Dir: filepath.Join(b.dir, "engine"), Limits: limits,
		Mirrors: []fetch.Mirror{{Registry: "docker.io", Host: b.registry, Plain: true}}})
	testenv.Must(t, err)
	t.Cleanup(func() {
		if err := engine.Close(); err != nil {
			t.Error(err)
		}
		for _, left := range []string{"work", "engine/store/work", "engine/sandbox/state", "engine/sandbox/bundles"} {
			if entries, err := os.ReadDir(filepath.Join(b.dir, left)); (err != nil && !os.IsNotExist(err)) || len(entries) != 0 {
				t.Errorf("left in %s: %v, %v", left, entries, err)
			}
		}
	})
	b.engine = engine
	b.config = sandbox.Config{Settings: jobdir.Settings{WorkDir: filepath.Join(b.dir, "work"),
		PassEnv: []string{"SANDBOX_TEST_PASSED", "SANDBOX_TEST_UNSET"}}, Engine: engine, Grace: time.Minute}
	b.open()
	return b
}

func (b *fixture) open() {
	b.Helper()
	var err error
	if b.executor, err = sandbox.New(b.config); err != nil {
		b.Fatal(err)
	}
}

func shell(text string) *pb.SandboxJob {
	return &pb.SandboxJob{Image: "busybox", Command: &pb.CommandJob{Argv: []string{"/bin/sh", "-c", text}}}
}

func (b *fixture) task(j *pb.SandboxJob) executor.Task {
	b.lease++
	return executor.Task{Lease: b.lease, Job: "7", Attempt: 2, Pool: "p", Spec: &pb.JobSpec{Kind: &pb.JobSpec_Sandbox{Sandbox: j}}}
}

// run runs a job to its end, and returns its log without the lines about the image.
func (b *fixture) run(j *pb.SandboxJob) (*pb.Outcome, string) {
	b.Helper()
	var out bytes.Buffer
	o, err := b.executor.Run(b.Context(), b.task(j), &out)
	if err != nil {
		b.Fatalf("%v\n%s", err, out.String())
	}
	_, output, _ := strings.Cut(out.String(), "\n---> ")
	_, output, _ = strings.Cut(output, "\n")
	return o, output
}

func TestCommand(t *testing.T) {
	b := newFixture(t, container.Limits{})
	j := shell(
		`pwd; id -u; echo "$A,$ORIGIN,$SANDBOX_TEST_PASSED,$HOME,$WEIR_JOB_ID,$WEIR_ATTEMPT,$WEIR_POOL,$WEIR_CHECKOUT"; ls /sys/class/net; touch here /left`)
	j.Command.Env = []*pb.EnvVar{{Name: "A", Value: "b c"}}
	for range 2 { // The second job sees nothing of the first.
		o, output := b.run(j)
		if !strings.HasPrefix(o.Message, "based on busybox@sha256:") {
			t.Errorf("message %q", o.Message)
		}
		if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || output != "/workspace\n0\nb c,busybox,passed,/root,7,2,p,/workspace\nlo\n" {
			t.Errorf("%v\n%s", o, output)
		}
		j.Command.Argv[2] = strings.Replace(j.Command.Argv[2], "touch", "ls -A . | wc -l | grep -q 0 && [ ! -e /left ]; touch", 1)
	}

	j = shell("readlink /proc/self/ns/net")
	j.Network = "host"
	// use this thread: the main thread may still be in the namespace of another test's Docker
	ours, err := os.Readlink("/proc/thread-self/ns/net")
	testenv.Must(t, err)
	if _, output := b.run(j); output != ours+"\n" {
		t.Errorf("it is on the network %q, want the host's, %s", output, ours)
	}
}

// The precedence is: the job's variables, the image's, the worker's, the defaults.
func TestVariablePrecedence(t *testing.T) {
	b := newFixture(t, container.Limits{})
	b.config.PassEnv = []string{"LANG", "ORIGIN", "CI"}
	for _, name := range b.config.PassEnv {
		t.Setenv(name, "worker")
	}
	b.open()
	j := shell("echo $CI $ORIGIN $LANG $HOME")
	j.Command.Env = []*pb.EnvVar{{Name: "CI", Value: "job"}}
	if _, output := b.run(j); output != "job busybox worker /root\n" {
		t.Errorf("the variables are %s", output)
	}
}

func TestNetworkHint(t *testing.T) {
	b := newFixture(t, container.Limits{})
	for network, hinted := range map[string]bool{"": true, "none": true, "host": false} {
		j := shell("echo curl: Could not resolve host; false")
		j.Network = network
		if _, output := b.run(j); strings.Contains(output, "--network private") != hinted {
			t.Errorf("network %q: %s", network, output)
		}
	}
}

// A command that fails on a full disk reports that, wherever it was writing.
func TestFullDisk(t *testing.T) {
	disktest.Disk(t, 32<<20, func(t *testing.T, dir string) {
		b := newFixtureIn(t, dir, container.Limits{})
		for _, file := range []string{"/big", "/workspace/big"} {
			if o, output := b.run(shell("head -c 64000000 /dev/zero > " + file)); !strings.Contains(o.Message, "exited with code 1; the disk of "+dir) {
				t.Errorf("%s: %v\n%s", file, o, output)
			}
		}
		if o, output := b.run(shell("exit 3")); o.Message != "the program exited with code 3" {
			t.Errorf("with room: %v\n%s", o, output)
		}
	})
}

func TestFailures(t *testing.T) {
	b := newFixture(t, container.Limits{Memory: 64 << 20, PIDs: 40})
	in := func(dir string) *pb.SandboxJob {
		j := shell("pwd")
		j.Command.Dir = dir
		return j
	}
	hog := shell("x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done")
	for name, c := range map[string]struct {
		job  *pb.SandboxJob
		says string
		code int32
	}{
		"exit code":       {shell("exit 3"), "exited with code 3", 3},
		"memory":          {hog, "exceeded its memory limit", 137},
		"fork bomb":       {shell("i=0; while [ $i -lt 100 ]; do sleep 100 & i=$((i+1)); done"), "exited with code 2", 2},
		"no program":      {&pb.SandboxJob{Image: "busybox", Command: &pb.CommandJob{Argv: []string{"make"}}}, `the image has no "make" in its PATH`, 127},
		"no image":        {&pb.SandboxJob{Image: b.registry + "/nosuch", Command: shell("").Command}, "does not exist in its registry", 0},
		"image of a file": {&pb.SandboxJob{Image: "oci:/etc", Command: shell("").Command}, "is a local file", 0},
		"no directory":    {in("a/b"), `working directory "a/b" does not exist in the checkout`, 0},
		"outside":         {in("../.."), "leads outside the checkout", 0},
	} {
		t.Run(name, func(t *testing.T) {
			b := &fixture{T: t, executor: b.executor, dir: b.dir, lease: b.lease + 100}
			if o, output := b.run(c.job); o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, c.says) || o.ExitCode != c.code {
				t.Errorf("%v\n%s", o, output)
			}
		})
	}
}

// A job that survives the killing of one of its processes succeeds, and its log explains the kill.
func TestKilledProcessIsReported(t *testing.T) {
	b := newFixture(t, container.Limits{Memory: 64 << 20})
	o, output := b.run(shell("sh -c 'x=xxxxxxxxxxxxxxxx; while :; do x=$x$x; done'; printf on"))
	if o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED ||
		!strings.HasSuffix(output, "on\n[the command succeeded, but one of its processes was killed at the memory limit of 64MiB]\n") {
		t.Errorf("%v\n%s", o, output)
	}
}

// failingLog is a log that fails once, when it sees a text.
type failingLog struct {
	at  string
	err error
}

func (b *failingLog) Write(p []byte) (int, error) {
	err := b.err
	if err == nil || !strings.Contains(string(p), b.at) {
		return len(p), nil
	}
	b.err = nil
	return 0, err
}

// A log that cannot be written is the worker's fault, not that of the command that is killed as a result.
func TestLogFailureIsWorkersFault(t *testing.T) {
	b := newFixture(t, container.Limits{})
	fault := errors.New("the disk is broken")
	o, err := b.executor.Run(t.Context(), b.task(shell("echo begun; sleep 1000")), &failingLog{"begun\n", fault})
	if !errors.Is(err, fault) {
		t.Errorf("%v, %v", o, err)
	}
}

// watchedLog is a log in which a test waits for output.
type watchedLog struct {
	mu   sync.Mutex
	text bytes.Buffer
	want string
	once sync.Once
	then func()
}

func (s *watchedLog) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(p)
	if strings.Contains(s.text.String(), s.want) {
		s.once.Do(s.then)
	}
	return len(p), nil
}

// When a job is cancelled, a program that handles SIGTERM shuts down cleanly. A program that
// ignores SIGTERM is killed without waiting for the one-minute grace period. Closing Kill ends the
// grace period. A shell may report that its command was terminated.
func TestCancel(t *testing.T) {
	b := newFixture(t, container.Limits{})
	for name, c := range map[string]struct {
		script, ends string
		kill         bool
	}{
		"heeded": {`trap 'echo bye; exit' TERM; echo begun; while :; do sleep 0.1; done`, "\nbye\n", false},
		"a shell's command": {`sh -c 'trap "echo bye; sleep 0.3; echo clean; exit" TERM; echo begun; while :; do sleep 0.1; done'; echo next`,
			"\nbye\nclean\n", false},
		"its command first": {`trap 'echo bye; exit' TERM; sh -c 'echo begun; sleep 1000'`, "\nbye\n", false},
		"waits for a daemon": {`(sleep 1000 & echo $! >/pid); trap 'while [ -e /proc/$(cat /pid) ]; do :; done; echo bye; exit' TERM; echo begun; while :; do sleep 0.1; done`,
			"\nbye\n", false},
		"ignored":   {`trap '' TERM; echo begun; sleep 1000`, "begun\n", false},
		"not known": {`echo begun; sleep 1000`, "begun\n", false},
		"no grace":  {`trap 'echo waits' TERM; echo begun; while :; do sleep 0.1; done`, "", true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			kill := make(chan struct{})
			out := &watchedLog{want: "\nbegun\n", then: func() { cancel(executor.ErrCancelled) }}
			task := b.task(shell(c.script))
			task.Kill = kill
			if c.kill {
				close(kill)
			}
			began := time.Now()
			o, err := b.executor.Run(ctx, task, out)
			if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_CANCELLED || !strings.HasSuffix(out.text.String(), c.ends) {
				t.Errorf("%v, %v\n%s", o, err, out.text.String())
			}
			if took := time.Since(began); took > 40*time.Second {
				t.Errorf("it took %v", took)
			}
		})
	}
}

// A job's login gives it access to its image, and is not visible in the container.
func TestPrivateImage(t *testing.T) {
	b := newFixture(t, container.Limits{})
	j := shell(`echo "in:$WEIR_SECRETS"; [ ! -e /run/secrets ]`)
	j.Image = enginetest.ServePrivate(t)
	if o, output := b.run(j); o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, "give the job a login (--secret docker-config:FILE)") {
		t.Errorf("without a login: %v\n%s", o, output)
	}
	task := func(config []byte) executor.Task {
		task := b.task(j)
		task.Secrets = map[string][]byte{logins.Secret: config}
		return task
	}
	var out bytes.Buffer
	o, err := b.executor.Run(t.Context(), task(enginetest.DockerConfig(j.Image, enginetest.Ann, enginetest.AnnPassword)), &out)
	if err != nil || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED || !strings.HasSuffix(out.String(), "\nin:\n") {
		t.Errorf("%v, %v\n%s", o, err, out.String())
	}
	if o, err := b.executor.Run(t.Context(), task([]byte("hunter2")), &out); err != nil ||
		o.Kind != pb.OutcomeKind_OUTCOME_FAILED || !strings.Contains(o.Message, "must be a config.json") {
		t.Errorf("%v, %v", o, err)
	}
}
