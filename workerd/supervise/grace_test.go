//go:build linux

package supervise

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
)

// deploy is a script that takes a moment to clean up when it gets SIGTERM.
const deploy = `trap "echo unlocking; sleep 0.3; echo unlocked; exit 1" TERM; echo ready; while :; do sleep 0.01; done`

// onOutput calls a function once the command has printed a given text.
type onOutput struct {
	bytes.Buffer
	do map[string]func()
}

func (w *onOutput) Write(p []byte) (int, error) {
	n, err := w.Buffer.Write(p)
	for output, do := range w.do {
		if strings.Contains(w.String(), output) {
			delete(w.do, output)
			do()
		}
	}
	return n, err
}

// The grace period applies to every process, not only the command's first.
func TestGraceCoversAllProcesses(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	eachMode(t, func(t *testing.T, r *Runner) {
		for name, script := range map[string]string{
			"in a shell":           `sh -c '` + deploy + `'; echo next`,
			"in the background":    `sh -c '` + deploy + `' & wait; echo next`,
			"in a session":         `setsid -w sh -c '` + deploy + `'; echo next`,
			"in a session's child": `setsid -w sh -c "sh -c '` + strings.ReplaceAll(deploy, `"`, `\"`) + `'; echo next"; echo next`,
		} {
			t.Run(name, func(t *testing.T) {
				mark := newMark(t)
				if r.Mode == ProcessGroup && strings.Contains(script, "setsid") {
					return // see TestSessionEscapesProcessGroup
				}
				c := shellCommand(mark, script)
				c.Grace = func(error) time.Duration { return time.Hour }
				ctx, cancel := context.WithCancel(t.Context())
				out := &onOutput{do: map[string]func(){"ready": cancel}}
				got, err := r.Run(ctx, c, out)
				if want := (Exit{Code: -1, Signal: syscall.SIGTERM, Stopped: true}); err != nil || got != want {
					t.Errorf("got %v, %v; want %v", got, err, want)
				}
				if output := out.String(); !strings.HasSuffix(output, "unlocked\n") || strings.Contains(output, "next") {
					t.Errorf("output %q", output)
				}
				if left := markedProcesses(mark); len(left) > 0 {
					t.Errorf("still alive: %v", left)
				}
			})
		}
	})
}

// The grace period ends for all processes, even if the first one has exited.
func TestGraceEndsForAllProcesses(t *testing.T) {
	testenv.Slow(t, "makes namespaces or mounts")
	eachMode(t, func(t *testing.T, r *Runner) {
		for name, short := range map[string]bool{"over": true, "cut short": false} {
			t.Run(name, func(t *testing.T) {
				mark := newMark(t)
				c := shellCommand(mark, `sh -c 'trap "echo deaf" TERM; echo ready; while :; do sleep 0.01; done'`+"; echo next")
				kill := make(chan struct{})
				c.Kill = kill
				c.Grace = func(error) time.Duration {
					if short {
						return 200 * time.Millisecond
					}
					return time.Hour
				}
				ctx, cancel := context.WithCancelCause(t.Context())
				out := &onOutput{do: map[string]func(){"ready": func() { cancel(errors.New("polite")) }, "deaf": func() {
					if !short {
						close(kill)
					}
				}}}
				if exit, err := r.Run(ctx, c, out); err != nil || !exit.Stopped || strings.Contains(out.String(), "next") {
					t.Errorf("got %v, %v, output %q", exit, err, out)
				}
				if left := markedProcesses(mark); len(left) > 0 {
					t.Errorf("still alive: %v", left)
				}
			})
		}
	})
}
