package raftnode

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/protocol/statustext"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

// This file has two separate mechanisms. The type catchUp decides when a follower is ready, by the last index of
// the leader's log. The method Node.CatchUp is a barrier for a single read, by the commit index of a leader that a
// majority has just confirmed.

// catchUp tracks what a follower must have applied to be ready: everything that the leader had
// when this node began to follow it, after a start, a pause or a partition. The node has to
// ask, since heartbeats carry no commit index, and an append may have been delayed for as long
// as a partition lasted.
type catchUp struct {
	silence time.Duration // after the leader was silent for this long, the node may have missed entries
	wake    chan struct{} // signals that the leader must be asked for its last index

	mu      sync.Mutex
	term    uint64    // term of the leader that this node follows
	heard   time.Time // time of that leader's last heartbeat
	follows int       // how often the node has begun to follow a leader
	target  uint64    // index that this node must have applied to be ready; 0: not known yet
}

func newCatchUp(p Profile) *catchUp {
	return &catchUp{silence: p.Heartbeat, wake: make(chan struct{}, 1)}
}

// recordHeartbeat records a heartbeat from the leader. After a new term or a long silence, it
// discards the target index, so that the leader is asked again.
func (c *catchUp) recordHeartbeat(term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term < c.term {
		return
	}
	now := time.Now()
	if term > c.term || now.Sub(c.heard) > c.silence {
		c.follows++
		c.target = 0
	}
	// Signal again with each heartbeat: the first may arrive while this node still believes that it leads.
	if c.target == 0 {
		syncs.Wake(c.wake)
	}
	c.term = term
	c.heard = now
}

func (c *catchUp) hasTarget() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.target > 0
}

// lastHeartbeat returns when the leader was last heard, or the zero time.
func (c *catchUp) lastHeartbeat() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.heard
}

// followCount returns how often the node has begun to follow a leader.
func (c *catchUp) followCount() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.follows
}

// targetIndex returns the index that this node must have applied to be ready, or why that is not
// known. After a long silence of the leader, the leader's last answer is outdated, even if an
// append arrives before the next heartbeat.
func (c *catchUp) targetIndex() (target uint64, why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.target == 0 {
		return 0, "catching up: " + statustext.AwaitsLeadersReport + " its last entry"
	}
	if silent := time.Since(c.heard); silent > c.silence {
		return 0, fmt.Sprintf("the leader has been silent for %v", silent.Round(10*time.Millisecond))
	}
	return c.target, ""
}

// setTarget stores the last index that the leader reported. follows is the followCount from before
// the leader was asked. If the count has changed since, the answer is outdated and setTarget
// returns false.
func (c *catchUp) setTarget(follows int, last uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.follows != follows {
		return false
	}
	c.target = last
	return true
}

// fetchCatchUpTargets asks the leader for its last entry whenever this node begins to follow one,
// until ctx ends.
func (n *Node) fetchCatchUpTargets(ctx context.Context) {
	for {
		select {
		case <-n.catchUp.wake:
		case <-ctx.Done():
			return
		}
		for !n.isLeading() && !n.catchUp.hasTarget() {
			follows := n.catchUp.followCount()
			if last := n.leaderLastIndex(ctx); last > 0 && n.catchUp.setTarget(follows, last) {
				break
			}
			select {
			case <-time.After(bootstrapPollInterval):
			case <-ctx.Done():
				return
			}
		}
	}
}

// CatchUp returns once this node has applied everything that its leader had committed at the
// time of the call: a read of its state with View then shows every change that was acknowledged
// before. It returns ErrNotLeader if no leader answers.
func (n *Node) CatchUp(ctx context.Context) error {
	if n.isLeading() {
		return n.Verify(ctx)
	}
	last := n.confirmedCommitIndex(ctx)
	if last == 0 {
		return fmt.Errorf("%w, and got no answer from a leader", ErrNotLeader)
	}
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for !n.HasApplied(last) {
		select {
		case <-look.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// leaderLastIndex returns the last index of the leader's log, or 0 if the leader does not answer. It does
// not use the leader's commit index, which may lag behind after an election.
func (n *Node) leaderLastIndex(ctx context.Context) (index uint64) {
	leader, ok := n.Leader()
	if !ok {
		return 0
	}
	err := n.callMembership(ctx, leader.Address, func(ctx context.Context, c pb.MembershipClient) error {
		s, err := c.Status(ctx, &pb.StatusRequest{})
		if err == nil && s.State == statename.NodeLeader {
			index = s.LastIndex
		}
		return err
	})
	if err != nil {
		n.log.Debug("the leader did not report its last entry", "leader", leader, "error", err)
	}
	return index
}

// confirmedCommitIndex returns the commit index of a leader that a majority has just confirmed, or 0 if
// none answers. A deposed leader may not know yet that others have committed later entries.
func (n *Node) confirmedCommitIndex(ctx context.Context) (index uint64) {
	leader, ok := n.Leader()
	if !ok {
		return 0
	}
	err := n.callOnKeptConn(ctx, leader.Address, func(ctx context.Context, c pb.MembershipClient) error {
		list, err := c.ListMembers(ctx, &pb.ListMembersRequest{}) // only a confirmed leader answers
		for _, m := range list.GetMembers() {
			if m.Leader {
				index = m.MatchIndex // a leader reports its commit index here
			}
		}
		return err
	})
	if err != nil {
		n.log.Debug("the leader was not confirmed", "leader", leader, "error", err)
	}
	return index
}

// catchUpReason returns why this follower is not ready yet, or "" if it is.
func (n *Node) catchUpReason(applied uint64) string {
	target, why := n.catchUp.targetIndex()
	if why == "" && !n.HasApplied(target) {
		why = fmt.Sprintf("catching up: this node must apply entries up to %d and has applied %d", target, applied)
	}
	return why
}

// HasApplied reports whether the state machine has applied all entries up to index. Raft counts an
// entry as applied as soon as it is queued for the state machine, so HasApplied also checks the
// state machine's own progress.
func (n *Node) HasApplied(index uint64) bool {
	if r := n.raft.Load(); r == nil || r.AppliedIndex() < index {
		return false
	}
	for ; index > n.replica.applied.Load(); index-- {
		var l raft.Log
		err := n.store.Log().GetLog(index, &l)
		if errors.Is(err, raft.ErrLogNotFound) {
			return true // the entry was applied as part of a snapshot
		}
		if err != nil || (l.Type != raft.LogNoop && l.Type != raft.LogBarrier) {
			// the state machine never sees no-op and barrier entries, so only those may be skipped
			return false
		}
	}
	return true
}
