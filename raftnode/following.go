package raftnode

import (
	"context"
	"fmt"
	"sync"

	"github.com/hashicorp/raft"
)

// leaderWatches cancels contexts that depend on one leader as soon as this node follows a different
// leader. A leader that hangs or loses power closes no connection, so callers that read from it
// would otherwise wait for a keepalive to fail.
type leaderWatches struct {
	mu    sync.Mutex
	bound map[*leaderWatch]struct{}
}

type leaderWatch struct {
	leader NodeID
	end    context.CancelCauseFunc
}

// WhileLed returns a context that ends with ErrNotLeader when this node learns of a leader
// other than the given one. It stays live while there is no leader. The caller must call stop.
func (n *Node) WhileLed(ctx context.Context, leader NodeID) (led context.Context, stop context.CancelFunc) {
	led, end := context.WithCancelCause(ctx)
	b := &leaderWatch{leader, end}
	n.following.addWatch(b)
	n.cancelIfLeaderChanged(b)
	return led, func() {
		n.following.removeWatch(b)
		end(nil)
	}
}

func (n *Node) cancelIfLeaderChanged(b *leaderWatch) {
	if now, ok := n.Leader(); ok && now.ID != b.leader {
		b.end(fmt.Errorf("%w: node %s leads now", ErrNotLeader, now.Name))
	}
}

func (w *leaderWatches) addWatch(b *leaderWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bound == nil {
		w.bound = make(map[*leaderWatch]struct{})
	}
	w.bound[b] = struct{}{}
}

func (w *leaderWatches) removeWatch(b *leaderWatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.bound, b)
}

func (w *leaderWatches) forEachWatch(do func(*leaderWatch)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for b := range w.bound {
		do(b)
	}
}

// followLeaders checks all leader watches after each change of leader, until ctx ends. It also undoes
// lengthenElections.
func (n *Node) followLeaders(ctx context.Context, r *raft.Raft) {
	// Raft drops an observation when the channel is full. That loses nothing: earlier
	// ones are still queued, and each check reads the current leader.
	changes := make(chan raft.Observation, 16)
	observer := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, leader := o.Data.(raft.LeaderObservation)
		return leader
	})
	r.RegisterObserver(observer)
	defer r.DeregisterObserver(observer)
	for {
		select {
		case <-ctx.Done():
			return
		case <-changes:
			n.following.forEachWatch(n.cancelIfLeaderChanged)
			if _, ok := n.Leader(); ok {
				n.setElectionTimeout(n.config.Profile.Election)
			}
		}
	}
}
