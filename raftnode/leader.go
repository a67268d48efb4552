package raftnode

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// term is one of this node's terms as the leader.
type term struct {
	ctx    context.Context
	end    context.CancelCauseFunc
	number uint64
	since  time.Time // when this node won the election
}

var errLeadershipLost = errors.New("leadership was lost")

// terms runs the leader's work, one term after the other.
type terms struct {
	node *Node
	lead func(context.Context) error

	mu   sync.Mutex
	next *term // a term that was won but whose work has not begun
	wake chan struct{}
}

func newTerms(n *Node, lead func(context.Context) error) *terms {
	return &terms{node: n, lead: lead, wake: make(chan struct{}, 1)}
}

// watchLeadership follows Raft's leadership notices, and ends a term's context the moment
// leadership is lost. It reads every notice at once, because Raft blocks until the notice is read.
func (t *terms) watchLeadership(ctx context.Context, notices <-chan bool) {
	var current *term
	end := func() {
		if current != nil {
			t.node.term.CompareAndSwap(current, nil)
			current.end(errLeadershipLost)
			current = nil
		}
	}
	defer end()
	for {
		select {
		case won := <-notices:
			end()
			if won {
				current = t.beginTerm(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

// endTermOnStateChange ends the term the moment Raft stops leading. Raft's own notice comes only after it has
// stored the next term, which a broken disk never does. This is an observer's filter, because filters run in Raft's
// main loop, and so in order with Raft's notices. It selects no observation.
func (n *Node) endTermOnStateChange(o *raft.Observation) bool {
	if state, ok := o.Data.(raft.RaftState); ok && state != raft.Leader {
		select {
		case n.leadership <- false:
		case <-n.stopping:
		}
	}
	return false
}

func (t *terms) beginTerm(ctx context.Context) *term {
	won := &term{number: t.node.raft.Load().CurrentTerm(), since: time.Now()}
	won.ctx, won.end = context.WithCancelCause(ctx)
	t.node.contacts.beginTerm(won.number)
	t.node.metrics.terms.Inc()
	t.mu.Lock()
	t.next = won
	t.mu.Unlock()
	select {
	case t.wake <- struct{}{}:
	default:
	}
	return won
}

// serveTerms runs one term after the other until ctx ends.
func (t *terms) serveTerms(ctx context.Context) {
	for {
		select {
		case <-t.wake:
		case <-ctx.Done():
			return
		}
		t.mu.Lock()
		next := t.next
		t.next = nil
		t.mu.Unlock()
		if next != nil {
			t.serveTerm(next)
		}
	}
}

// serveTerm runs the leader's work for one term. It returns when the term is over and the work has
// ended.
func (t *terms) serveTerm(won *term) {
	defer won.end(errLeadershipLost)
	n := t.node
	if !t.awaitBarrier(won) || !n.awaitClusterComparison(won.ctx) {
		return
	}
	n.term.Store(won)
	defer n.term.CompareAndSwap(won, nil)
	for won.ctx.Err() == nil {
		n.log.Info("leading", "term", won.number)
		err := t.lead(won.ctx)
		n.log.Info("no longer leading", "term", won.number)
		if won.ctx.Err() == nil {
			n.log.Warn("the leader's work ended early; transferring leadership", "term", won.number, "error", err)
			t.handOver(won)
		}
	}
}

// workRestartDelay is how long a leader pauses if its work ended early and no other node took over.
const workRestartDelay = time.Second

// handOver tries to transfer leadership after the leader's work has ended early. It returns when
// the term is over or, if no other node took over, after a pause. The work then starts again,
// because a leader must not stay idle.
func (t *terms) handOver(won *term) {
	err := t.node.Transfer(won.ctx, "")
	if err == nil || won.ctx.Err() != nil {
		<-won.ctx.Done()
		return
	}
	t.node.log.Warn("no other node took over; starting the leader's work again", "term", won.number, "error", err)
	select {
	case <-time.After(workRestartDelay):
	case <-won.ctx.Done():
	}
}

// awaitBarrier waits until this node has applied everything that was committed before its term. It
// returns false if the term ends first.
func (t *terms) awaitBarrier(won *term) bool {
	for won.ctx.Err() == nil {
		err := t.node.awaitFuture(won.ctx, t.node.config.ProposeTimeout, t.node.raft.Load().Barrier(time.Second))
		if err == nil {
			return true
		}
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrRaftShutdown) {
			return false
		}
	}
	return false
}
