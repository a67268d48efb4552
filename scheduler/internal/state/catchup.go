package state

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

// catchUpInterval is the least time between the starts of two rounds. Anybody can cause a round with
// a made-up token, so the interval limits the leader's work.
const catchUpInterval = 50 * time.Millisecond

var errBehind = errors.New("it has not caught up with a leader in time")

// CatchUp returns once a View shows every change that was acknowledged before the call. On the leader
// it confirms the leadership. Calls that arrive at about the same time share one question to the leader.
// The error is always a raftnode.ErrNotLeader, so that callers try another node.
func (s *Store) CatchUp(ctx context.Context) error {
	err := s.catchUps.awaitRound(ctx)
	if err == nil || errors.Is(err, raftnode.ErrNotLeader) {
		return err
	}
	return fmt.Errorf("%w, and %w", raftnode.ErrNotLeader, errBehind)
}

// catchUpOnce asks the leader, and applies what it has committed.
func (s *Store) catchUpOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timelimit.CatchUp.At(s.roundTrip))
	defer cancel()
	return s.node.CatchUp(ctx)
}

// catchUps passes the calls of CatchUp to the goroutine that serves them.
type catchUps struct {
	asks    chan chan error
	stopped chan struct{} // closed when serveRounds has returned
}

func newCatchUps() catchUps {
	return catchUps{asks: make(chan chan error), stopped: make(chan struct{})}
}

// awaitRound returns the result of a round that begins after the call.
func (c catchUps) awaitRound(ctx context.Context) error {
	answer := make(chan error, 1)
	select {
	case c.asks <- answer:
	case <-c.stopped:
		return raftnode.ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// serveRounds calls catchUp once for all callers that wait, again and again until ctx ends. Rounds
// overlap, because with a distant leader two rounds in a row take longer than a client waits.
func (c catchUps) serveRounds(ctx context.Context, catchUp func(context.Context) error) {
	defer close(c.stopped)
	var rounds sync.WaitGroup
	defer rounds.Wait()
	for {
		var waiting []chan error
		select {
		case first := <-c.asks:
			waiting = append(c.takeWaiting(), first)
		case <-ctx.Done():
			return
		}
		rounds.Go(func() {
			err := catchUp(ctx)
			for _, answer := range waiting {
				answer <- err
			}
		})
		if retry.Sleep(ctx, catchUpInterval) != nil {
			return
		}
	}
}

func (c catchUps) takeWaiting() (waiting []chan error) {
	for {
		select {
		case answer := <-c.asks:
			waiting = append(waiting, answer)
		default:
			return waiting
		}
	}
}
