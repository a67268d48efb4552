package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
)

// verifier confirms leadership for many readers at once: readers that ask during a round share
// the next one.
type verifier struct {
	node *Node
	asks chan chan error
}

func newVerifier(n *Node) *verifier {
	return &verifier{node: n, asks: make(chan chan error, 1024)}
}

// Verify returns nil if a majority confirmed, after the call, that this node leads. From then
// on, View shows everything that had been acknowledged before the call.
func (n *Node) Verify(ctx context.Context) error {
	if n.term.Load() == nil {
		return ErrNotLeader
	}
	answer := make(chan error, 1)
	select {
	case n.verifier.asks <- answer:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-answer:
		return err
	case <-n.stopping:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (v *verifier) serveRounds(ctx context.Context, r *raft.Raft) {
	var waiting []chan error
	for {
		select {
		case a := <-v.asks:
			waiting = append(waiting[:0], a)
		case <-ctx.Done():
			return
		}
		for more := true; more; {
			select {
			case a := <-v.asks:
				waiting = append(waiting, a)
			default:
				more = false
			}
		}
		err := v.verifyRound(ctx, r)
		for _, a := range waiting {
			a <- err
		}
	}
}

// verifyRound has Raft contact the other members, then counts the answers itself, because Raft also counts
// non-voters, answers to earlier requests, and answers of later terms.
func (v *verifier) verifyRound(ctx context.Context, r *raft.Raft) error {
	before := v.node.term.Load()
	begun := time.Now()
	if before == nil {
		return ErrNotLeader
	}
	if err := v.node.awaitFuture(ctx, timelimit.Verify.At(v.node.roundTrip), r.VerifyLeader()); err != nil {
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	}
	late, cancel := context.WithTimeout(before.ctx, timelimit.Verify.At(v.node.roundTrip))
	defer cancel()
	if err := v.node.contacts.awaitAnswers(late, func() bool { return v.node.hasQuorumSince(begun) }); err != nil {
		return fmt.Errorf("%w: no majority of the voters confirmed it: %w", ErrNotLeader, err)
	}
	if v.node.term.Load() != before || r.CurrentTerm() != before.number {
		return ErrNotLeader
	}
	return nil
}

// AwaitConfirmation returns nil once a majority of the voters, including this node, has accepted a request that
// this node sent after since, as the leader of the given term. No later leader had been elected at since. Unlike
// Verify, it sends nothing, and does not depend on Raft's main loop, which may be waiting for the disk.
func (n *Node) AwaitConfirmation(ctx context.Context, term uint64, since time.Time) error {
	led := n.term.Load()
	if led == nil || led.number != term {
		return ErrNotLeader
	}
	if !n.hasQuorumSince(since) {
		waiting, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(led.ctx, cancel)()
		if err := n.contacts.awaitAnswers(waiting, func() bool { return n.hasQuorumSince(since) }); err != nil {
			return fmt.Errorf("%w: no majority of the voters confirmed it: %w", ErrNotLeader, err)
		}
	}
	// This check comes last: it is this node's own confirmation, and shows that the answers belong to the term.
	if r := n.raft.Load(); r.State() != raft.Leader || r.CurrentTerm() != term {
		return ErrNotLeader
	}
	return nil
}

// hasQuorumSince reports whether a majority of the voters, including this node, has answered a
// request that was sent after since.
func (n *Node) hasQuorumSince(since time.Time) bool {
	voters := n.voterServers()
	missing := (len(voters) + 1) / 2
	for _, s := range voters {
		if n.contacts.contactOf(NodeID(s.ID)).asked.After(since) {
			missing--
		}
	}
	return missing <= 0
}
