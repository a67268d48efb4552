package leader

import (
	"context"
	"errors"
	"sync"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

// Followers probe only Raft, which may work while the leader schedules nothing. So the leader watches its own
// event loop, which takes the term's lock and reads the state at least twice a second.

const (
	// stuckChecks is how many checks in a row must find no new round of the event loop. They are counted, not
	// timed, so that a pause of the whole process is not mistaken for a stuck loop.
	stuckChecks = 20
	stuckReason = "this node's scheduling has been stuck for 20 s or more: restart the node if that lasts"
)

func (t *term) isStuck() bool { return t.idleChecks.Load() >= stuckChecks }

// startWatchdog watches the term until stop is called, also after leadership is lost. A term that cannot end keeps
// the next one from beginning, so the node must hand over again if it is elected meanwhile.
func (t *term) startWatchdog() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var watchdog sync.WaitGroup
	watchdog.Go(func() { t.watchEventLoop(ctx) })
	return func() {
		cancel()
		watchdog.Wait()
	}
}

// watchEventLoop keeps the node unready, and transfers its leadership, while the event loop is stuck.
func (t *term) watchEventLoop(ctx context.Context) {
	node := t.store.Node()
	defer node.SetUnready("")
	for retry.Sleep(ctx, t.config.watchdogInterval) == nil {
		checks := t.idleChecks.Add(1)
		if checks < stuckChecks {
			node.SetUnready("")
			continue
		}
		node.SetUnready(stuckReason)
		err := t.transferLeadership(ctx)
		switch {
		case err == nil:
			t.log.Error("scheduling is stuck, so another node leads now: restart this node if it stays unready")
		case checks == stuckChecks && !errors.Is(err, raftnode.ErrNotLeader):
			t.log.Error("scheduling is stuck, and no other node takes over: restart this node if it stays unready", "error", err)
		}
	}
}

func (t *term) transferLeadership(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timelimit.Transfer.At(t.store.RoundTrip()))
	defer cancel()
	return t.store.Node().Transfer(ctx, "")
}
