package health

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
)

// fakeCommand is a health command that takes a second. Its result reflects the machine's state when
// it began.
type fakeCommand struct {
	runs             atomic.Int32
	isBroken, isHung atomic.Bool
}

func (c *fakeCommand) run(ctx context.Context) error {
	c.runs.Add(1)
	if c.isHung.Load() {
		<-ctx.Done()
		time.Sleep(time.Second) // the command is slow to die
		return &CommandError{Reason: "killed"}
	}
	isBroken := c.isBroken.Load()
	time.Sleep(time.Second)
	if isBroken {
		return &CommandError{Reason: "no compiler"}
	}
	return nil
}

// startChecker returns a checker whose first check has passed.
func startChecker(t *testing.T, interval time.Duration) (*Checker, *fakeCommand) {
	command := new(fakeCommand)
	h := New(Config{Interval: interval, Command: command.run, Log: hclog.NewNullLogger()})
	var running sync.WaitGroup
	running.Go(func() { h.Run(t.Context()) })
	t.Cleanup(running.Wait)
	time.Sleep(2 * time.Second)
	if h.Why() != "" || command.runs.Swap(0) != 1 {
		t.Fatalf("after the first check: %q", h.Why())
	}
	return h, command
}

func TestCommandRunsAfterFailuresUntilItPasses(t *testing.T) {
	for _, interval := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			h, command := startChecker(t, interval)
			var failures sync.WaitGroup
			failures.Go(func() {
				if err := h.CheckAfterFailure(t.Context()); err != nil {
					t.Errorf("on a sound worker: %v", err)
				}
			})
			time.Sleep(time.Second / 2)
			command.isBroken.Store(true) // the run that is under way does not see this
			for range 5 {
				failures.Go(func() {
					const want = "the health command fails: no compiler"
					if err := h.CheckAfterFailure(t.Context()); err == nil || err.Error() != want || h.Why() != want {
						t.Errorf("on a broken worker: %v, and it says %q", err, h.Why())
					}
				})
			}
			failures.Wait()
			if runs := command.runs.Load(); runs != 2 {
				t.Errorf("%d runs, want 2", runs)
			}
			time.Sleep(time.Minute)
			command.isBroken.Store(false)
			time.Sleep(2 * retryInterval)
			if h.Why() != "" {
				t.Errorf("after the repair: %q", h.Why())
			}
		})
	}
}

func TestCommandThatHangsBlamesNoBuild(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, command := startChecker(t, time.Hour)
		command.isHung.Store(true)
		begun := time.Now()
		if err := h.CheckAfterFailure(t.Context()); err != nil || time.Since(begun) > buildTimeout {
			t.Errorf("%v after %v", err, time.Since(begun))
		}
		synctest.Wait()
		if !strings.Contains(h.Why(), "takes longer than 2m") {
			t.Errorf("it says %q", h.Why())
		}
		command.isHung.Store(false)
		time.Sleep(2 * retryInterval)
		if h.Why() != "" {
			t.Errorf("after the repair: %q", h.Why())
		}
	})
}
