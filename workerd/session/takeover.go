package session

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// maxWatchingWindow is the reconnect window of about 1,100 workers. In a larger cluster, workers do not
// watch for a takeover. They must spread their return anyway, and each watch costs a node memory.
const maxWatchingWindow = 2500 * time.Millisecond

// takeoverWatch waits until another node says that it has become the leader. A worker would otherwise notice
// a silent leader only after two missed heartbeats, and the end of an election only at its next attempt.
// A follower never answers, so it cannot end a session this way.
type takeoverWatch struct {
	session    *Session
	term       uint64 // of the last session's leader
	onTakeover func(leader string)

	watches map[*conn]context.CancelFunc
	running sync.WaitGroup
}

// watchConns watches the nodes at the other ends of these connections, and no others.
func (w *takeoverWatch) watchConns(ctx context.Context, spareConns connSet) {
	outdated := w.watches
	w.watches = map[*conn]context.CancelFunc{}
	for addr, c := range spareConns {
		if stop, ok := outdated[c]; ok {
			w.watches[c] = stop
			delete(outdated, c)
			continue
		}
		ctx, stop := context.WithCancel(withCallMetadata(ctx, w.session.Capability(), w.session.cluster))
		w.watches[c] = stop
		w.running.Go(func() { w.watchNode(ctx, addr, c) })
	}
	for _, stop := range outdated {
		stop()
	}
}

func (w *takeoverWatch) watchNode(ctx context.Context, addr string, c *conn) {
	backoff := retry.Backoff{Min: time.Second, Max: spareConnRetryDelay}
	for {
		answers, err := pb.NewWorkerServiceClient(c).AwaitTakeover(ctx, &pb.AwaitTakeoverRequest{Term: w.term})
		if err == nil {
			_, err = answers.Recv()
		}
		if err == nil {
			w.onTakeover(addr)
			return
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return
		}
	}
}

// endWatches ends all watches, and waits for them.
func (w *takeoverWatch) endWatches() {
	for _, stop := range w.watches {
		stop()
	}
	w.running.Wait()
}

// lastLeader is what the leader of the last session has said.
type lastLeader struct {
	term    uint64        // 0: there was no session
	window  time.Duration // the time over which workers spread their return
	isSmall bool          // it has said that workers need not spread their return
}

// awaitNextAttempt pauses between two hellos. Once a node has answered without a session, the worker
// watches for the end of the election, which cuts all its waiting short.
func (s *Session) awaitNextAttempt(ctx context.Context, pause time.Duration) error {
	if s.race == nil || s.last.term == 0 || s.last.window > maxWatchingWindow {
		return retry.Sleep(ctx, pause)
	}
	s.race.takeover.watchConns(ctx, s.conns)
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case leader := <-s.race.elected:
		return retry.Sleep(ctx, s.followTakeover(leader))
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// followTakeover makes a new leader the next address, and returns the pause before the attempt. It has an
// effect once between two sessions, so a leader that refuses the worker is not asked in a loop.
func (s *Session) followTakeover(leader string) time.Duration {
	s.race.elected = nil
	s.route.leader = leader
	s.route.preferred = ""
	s.spread.window = max(s.last.window, s.spread.busyDelay) // the slow answers came from the distance or the election
	return s.firstPause()
}
