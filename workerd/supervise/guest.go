package supervise

import (
	"context"
	"errors"
	"sync"
	"time"
)

// Guest is a second process beside a running command. It has the command's user, working directory,
// view and cgroup. When the guest's first process ends, the other processes of its session are
// ended too. All guests end with the command.
type Guest struct {
	Argv    []string
	Env     []string // the complete environment, as for a command
	Streams *Streams
}

// RunGuest runs a guest until it ends and all its output is written. When ctx ends, the guest gets the signal
// of Streams.PassSignal, then SIGHUP, and is killed after HangupGrace.
// Errors are those of Runner.Run, or ErrCommandEnded.
type RunGuest func(ctx context.Context, g Guest) (Exit, error)

// HangupGrace is the time between a guest's SIGHUP and SIGKILL.
const HangupGrace = 2 * time.Second

// ErrCommandEnded means that a guest came too late, or was killed because the command ended.
var ErrCommandEnded = errors.New("the command has ended")

// StopGuest waits until ctx ends, and passes the user's signal on to a guest. It reports whether the guest
// still runs then, and must get SIGHUP.
func StopGuest(ctx context.Context, s *Streams, to SignalTarget) (stillRuns bool) {
	select {
	case <-to.Ended:
		return false
	case <-ctx.Done():
	}
	s.PassSignal(context.Cause(ctx), DefaultGrace, to)
	if s != nil {
		s.Terminal.HangUp()
	}
	select {
	case <-to.Ended:
		return false
	default:
		return true
	}
}

// serveGuests runs c.ServeGuests in another goroutine. Call stop when the command has ended.
func (c Command) serveGuests(run RunGuest) (stop func()) {
	if c.ServeGuests == nil {
		return func() {}
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() {
		c.ServeGuests(ctx, func(ctx context.Context, g Guest) (Exit, error) {
			if err := (Command{Argv: g.Argv, Env: g.Env, Dir: c.Dir}).validate(); err != nil {
				return Exit{}, err
			}
			return run(ctx, g)
		})
	})
	return func() { cancel(ErrCommandEnded); serving.Wait() }
}
