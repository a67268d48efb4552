//go:build linux

package supervise

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

func TestLeftoverProcessesAreKilled(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		mark := newMark(t)
		exit, out := run(t, r, shellCommand(mark, escapeIn(r.Mode, `setsid sleep 1000 & (setsid sh -c 'sleep 1000 & sleep 1000' &) ; echo bye; exit 3`)))
		if exit != (Exit{Code: 3}) || out != "bye\n" {
			t.Errorf("got %v, %q", exit, out)
		}
		if left := markedProcesses(mark); len(left) > 0 {
			t.Errorf("still alive: %v", left)
		}
	})
}

func TestStopSendsTermThenKill(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	forever := errors.New("polite")
	eachMode(t, func(t *testing.T, r *Runner) {
		for name, c := range map[string]struct {
			script string
			grace  time.Duration
			kill   bool
			want   Exit
		}{
			"heeds SIGTERM":      {"trap 'exit 9' TERM; echo ready; while :; do sleep 0.01; done", time.Hour, false, Exit{Code: 9, Stopped: true}},
			"whole group":        {"echo ready; sleep 1000 | sleep 1000", time.Hour, false, Exit{Code: -1, Signal: syscall.SIGTERM, Stopped: true}},
			"stopped by SIGSTOP": {"echo ready; kill -STOP $$; exit 1", time.Hour, false, Exit{Code: -1, Signal: syscall.SIGTERM, Stopped: true}},
			"ignores it": {"trap '' TERM; echo ready; while :; do sleep 1000; done",
				time.Millisecond, false, Exit{Code: -1, Signal: syscall.SIGKILL, Stopped: true}},
			"no grace": {"trap 'exit 9' TERM; echo ready; sleep 1000", 0, false, Exit{Code: -1, Signal: syscall.SIGKILL, Stopped: true}},
			"grace that is cut short": {"trap '' TERM; echo ready; while :; do sleep 1000; done",
				time.Hour, true, Exit{Code: -1, Signal: syscall.SIGKILL, Stopped: true}},
		} {
			t.Run(name, func(t *testing.T) {
				mark := newMark(t)
				cmd := shellCommand(mark, c.script)
				kill := make(chan struct{})
				cmd.Kill = kill
				cmd.Grace = func(cause error) time.Duration {
					if cause != forever {
						t.Errorf("cause %v", cause)
					}
					if c.kill {
						close(kill)
					}
					return c.grace
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				got, err := r.Run(ctx, cmd, &onFirstWrite{do: func() { cancel(forever) }})
				if err != nil || got != c.want {
					t.Errorf("got %v, %v; want %v", got, err, c.want)
				}
				if left := markedProcesses(mark); len(left) > 0 {
					t.Errorf("still alive: %v", left)
				}
			})
		}
	})
}

// A command outlives its killed caller by at most a second.
func TestCallerDeathKillsCommand(t *testing.T) {
	eachMode(t, func(t *testing.T, r *Runner) {
		if r.Mode == ProcessGroup {
			// Do not time this mode. It reads the whole process table, which can take any time on a
			// busy machine.
			survivalTime(t, r.Mode)
			return
		}
		testenv.CheckFastestTry(t, "the death of all processes", time.Second, func() time.Duration { return survivalTime(t, r.Mode) })
	})
}

// survivalTime returns how long evasiveScript survives after its caller is killed.
func survivalTime(t *testing.T, mode Mode) time.Duration {
	t.Helper()
	mark := newMark(t)
	worker := roleCommand("worker", fmt.Sprintf("MODE=%d", mode), "MARK="+mark)
	out, err := worker.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	defer worker.Wait()
	defer worker.Process.Kill()
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("the worker says %q, %v", line, err)
	}
	eventually(t, time.Minute, "the whole brood runs", func() bool { return len(markedProcesses(mark)) >= evasiveProcesses })
	supervisors := listChildren(worker.Process.Pid)
	if len(supervisors) != 1 {
		t.Fatalf("children of the worker: %v", supervisors)
	}
	_ = worker.Process.Kill()
	took := eventually(t, time.Minute, "all are dead", func() bool { return len(markedProcesses(mark)) == 0 })
	eventually(t, time.Minute, "the supervisor has ended too", func() bool { return !isRunning(supervisors[0]) })
	return took
}

func TestForkStormIsKilled(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	eachMode(t, func(t *testing.T, r *Runner) {
		for _, role := range []string{"storm", "hop"} {
			if role == "hop" && r.Mode == ProcessGroup {
				continue // this mode adopts no orphans, so it can miss a chain that changes its group at each step
			}
			t.Run(role, func(t *testing.T) {
				mark := newMark(t)
				c := Command{Argv: []string{"/proc/self/exe"}, Dir: "/", Env: roleCommand(role, markVar+"="+mark, "MODE="+r.Mode.String()).Env,
					Grace: func(error) time.Duration { return 0 }}
				exe, err := os.Executable()
				if err != nil {
					t.Fatal(err)
				}
				c.Argv[0] = exe
				if os.Geteuid() != 0 {
					c.Argv[0] = copyOf(t, "/proc/self/exe")
				}
				if role == "hop" { // The chain's first process ends at once, so keep the command alive.
					c.Argv = []string{"/bin/sh", "-c", c.Argv[0] + "; sleep 1000"}
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				ended := make(chan error, 1)
				go func() {
					_, err := r.Run(ctx, c, io.Discard)
					ended <- err
				}()
				eventually(t, time.Minute, "it is under way", func() bool { return len(markedProcesses(mark)) >= 2 })
				cancel()
				if err := testenv.Receive(t, ended); err != nil {
					t.Error(err)
				}
				if left := markedProcesses(mark); len(left) > 0 {
					t.Errorf("still alive: %v", left)
				}
			})
		}
	})
}

// copyOf copies a program to a place where this user may run it.
func copyOf(t *testing.T, program string) string {
	t.Helper()
	data, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "program")
	if err := os.WriteFile(file, data, 0o755); err != nil {
		t.Fatal(err)
	}
	return file
}

// A process in a new session escapes the mode ProcessGroup, as the manual and weir worker check
// say.
func TestSessionEscapesProcessGroup(t *testing.T) {
	t.Setenv(ModeVariable, "portable")
	r, err := New(t.Context())
	if err != nil || r.Mode != ProcessGroup || r.Mode.CheckComplete() == nil {
		t.Fatalf("got %v, %v", r, err)
	}
	defer r.Close()
	mark := newMark(t)
	run(t, r, shellCommand(mark, `(setsid sh -c 'echo ready; exec sleep 1000' 2>&1 &) | read line`))
	var left []int
	eventually(t, time.Minute, "the daemon is found", func() bool { left = markedProcesses(mark); return len(left) == 1 })
	if err := syscall.Kill(left[0], syscall.SIGKILL); err != nil {
		t.Error(err)
	}
}
