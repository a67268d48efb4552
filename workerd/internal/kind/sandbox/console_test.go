//go:build linux

package sandbox_test

import (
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
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/kind/consoletest"
)

func (b *fixture) consoleKind(user string) consoletest.Kind {
	var mu sync.Mutex
	return consoletest.Kind{Executor: b.executor, NewTask: func(argv ...string) executor.Task {
		mu.Lock()
		defer mu.Unlock()
		return b.task(&pb.SandboxJob{Image: "busybox", User: user, Command: &pb.CommandJob{Argv: argv}})
	}}
}

func TestConsole(t *testing.T) {
	newFixture(t, container.Limits{}).consoleKind("").CheckAll(t)
}

func TestConsoleOfAnIsolatedContainer(t *testing.T) {
	b := newFixture(t, container.Limits{})
	b.reopenEngine(linux.Config{Protections: runc.Protections{UserNamespace: true, Seccomp: true}})
	b.consoleKind("1000:1000").CheckAll(t)
}

func TestConsoleInGVisor(t *testing.T) {
	b := newFixture(t, container.Limits{})
	b.reopenEngine(linux.Config{Runtime: testenv.Need(t, "runsc", "runsc")})
	kind := b.consoleKind("")
	job := consoletest.NewUser(t, false).Start(b.executor, kind.NewTask("sh", "-c", "echo here >file; echo ready; cat; echo e >&2"))
	job.Await("ready\n")
	guest := consoletest.NewUser(t, false).Join(job)
	guest.Type("cat file; exit 3\n")
	guest.Await("here\n")
	guest.WantExit(3)
	job.Type("typed")
	job.CloseInput()
	job.WantExit(0)
	if job.Stdout.String() != "ready\ntyped" || job.Stderr.String() != "e\n" {
		t.Errorf("output %q, errors %q", &job.Stdout, &job.Stderr)
	}
	t.Run("signal for the children of a guest", kind.CheckGuestChildSignal)
	var log strings.Builder
	for limit := time.Second; !strings.Contains(log.String(), "    sleep\n"); limit *= 3 { // a busy machine needs longer
		task := kind.NewTask("sh", "-c", "/bin/sleep 1000; :")
		task.TimeLimit = limit
		if o, err := executor.Timed(b.executor).Run(t.Context(), task, &log); err != nil || limit > 20*time.Second {
			t.Fatalf("%v, %v; log:\n%s", o, err, &log)
		}
	}
}

// A script without "#!" gets all of its input, although it is started again in a second container.
func TestConsoleOfAScriptWithoutAnInterpreter(t *testing.T) {
	b := newFixture(t, container.Limits{})
	task := b.consoleKind("").NewTask("./script")
	u := consoletest.NewUser(t, false)
	u.Console.Stdin = strings.NewReader("all input")
	u.Console.Started = func(string) { b.addToCheckouts("script", "cat\n") }
	u.Start(b.executor, task).WantExit(0)
	if u.Stdout.String() != "all input" {
		t.Errorf("output %q", &u.Stdout)
	}
}

// addToCheckouts writes a program into the checkout of each running job.
func (b *fixture) addToCheckouts(name, text string) {
	checkouts, _ := filepath.Glob(filepath.Join(b.config.WorkDir, "*", "checkout"))
	for _, dir := range checkouts {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			b.Error(err)
		}
	}
}
