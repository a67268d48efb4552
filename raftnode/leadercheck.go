package raftnode

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// Heartbeats show only that a leader can send small packets. So each follower also probes its leader: it
// opens a connection, and sends a large request. The leader answers with how far its log is committed.
//
// The follower has trouble if failedChecks probes in a row get no answer, or show a leader that commits
// nothing although it has entries. The fault may be the follower's own. So it objects to the leader only if
// it could lead instead, and says so in its answers to heartbeats. An answer that shows progress, or
// nothing to commit, ends the trouble. stepdown.go has the leader's side.

const (
	checkInterval = 2500 * time.Millisecond // between two probes; twice that while the leader is sound
	// failedChecks is how many probes in a row must fail. They are counted, not timed, so that a
	// pause of this process blames nobody. Each call may take until the verdict.
	failedChecks = 3
	checkTimeout = failedChecks * checkInterval
)

// leaderCheck is what a follower has found out about the leader of one term.
type leaderCheck struct {
	leader Peer
	term   uint64

	lastTook atomic.Int64 // how long the last answered probe took, as a time.Duration

	mu         sync.Mutex
	unanswered int    // probes that have begun since the last answer
	stuck      int    // answers in a row in which the leader had made no progress
	wasIdle    bool   // in its last answer, the leader had nothing to commit
	maySkip    bool   // an answer has arrived since the last tick
	commit     uint64 // the leader's commit index in its last answer
	bulkReads  uint64 // Stream.BulkReads at that answer; it grows while a large append or a snapshot arrives
	trouble    string // why the leader does not serve this node; empty: it does
	couldLead  bool   // the result of the last couldReplace during this trouble
	objects    bool   // there is trouble, and this node could lead instead
}

// checkLeaders checks each leader that this node follows, until ctx ends.
func (n *Node) checkLeaders(ctx context.Context) {
	var calls sync.WaitGroup
	defer calls.Wait()
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		check := n.renewLeaderCheck()
		if check == nil || check.skipCall(n.raft.Load().CommitIndex()) {
			continue
		}
		trouble, isNew := check.beginCall()
		calls.Go(func() { n.callLeader(ctx, check) })
		if isNew {
			n.log.Warn(trouble)
		}

		// New trouble counts as this node's own, until couldReplace shows that a majority can call it.
		if trouble == "" || isNew {
			n.mayBeCutOff.Store(trouble != "")
		}
		if trouble != "" {
			couldReplace := n.couldReplace(ctx, check.leader)
			n.mayBeCutOff.Store(!couldReplace)
			check.setObjection(couldReplace)
		}
	}
}

// renewLeaderCheck returns the check of the current leader, or nil if this node follows none.
func (n *Node) renewLeaderCheck() *leaderCheck {
	term, _ := n.currentTerm()
	leader, ok := n.Leader()
	check := n.leaderCheck.Load()
	switch {
	case !ok || leader.ID == n.self.ID:
		check = nil
	case check == nil || check.term != term || check.leader != leader:
		check = &leaderCheck{leader: leader, term: term}
	}
	n.leaderCheck.Store(check)
	return check
}

func (n *Node) callLeader(ctx context.Context, check *leaderCheck) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	begun := time.Now()
	progress, err := n.stream.TestCall(ctx, n.addresses.withCurrentAddress(check.leader))
	if err != nil {
		n.log.Debug("a test call to the leader failed", "leader", check.leader, "error", err)
		return
	}
	check.lastTook.Store(int64(time.Since(begun)))
	own := logEndOf(n.raft.Load())
	hasEntryToCommit := own.Term == check.term && own.Index > progress.Commit
	check.recordAnswer(progress, n.stream.BulkReads(), hasEntryToCommit)
}

// queryTimeout returns the time limit of a membership call. A leader stays as long as it answers probes, even
// if it is further away than the profile allows. So a call to it may take as long as three probes.
func (n *Node) queryTimeout(address string) time.Duration {
	timeout := timelimit.Query.At(n.roundTrip)
	if check := n.leaderCheck.Load(); check != nil && check.leader.Address == address {
		return max(timeout, 3*time.Duration(check.lastTook.Load()).Round(time.Millisecond))
	}
	return timeout
}

// skipCall reports whether this tick needs no probe, which holds for every second tick while the leader
// answers and commits. Each call opens a connection, and firewalls may limit their rate.
func (c *leaderCheck) skipCall(ownCommit uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	skips := c.maySkip && (c.wasIdle || ownCommit > c.commit)
	c.maySkip = false
	return skips
}

// beginCall judges the leader by the earlier calls, and counts another.
func (c *leaderCheck) beginCall() (trouble string, isNew bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.trouble
	switch {
	case c.unanswered >= failedChecks:
		c.trouble = fmt.Sprintf("this node hears the leader, %s, but cannot call it: "+
			"check that its port is open, and that large packets pass", c.leader)
	case c.stuck >= failedChecks:
		c.trouble = fmt.Sprintf("this node hears the leader, %s, but no majority stores its entries: "+
			"check the voters' disks, and that large packets pass", c.leader)
	}
	c.unanswered++
	return c.trouble, c.trouble != before
}

// recordAnswer records the answer to a probe. A leader is stuck if it has entries to commit,
// commits none, and sends this node no bulk of data either. Bulk is no excuse once this node has an
// entry that the leader could commit: on a link that is too slow, Raft sends the same entry for ever.
func (c *leaderCheck) recordAnswer(progress transport.LogProgress, bulkReads uint64, hasEntryToCommit bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isSending := bulkReads != c.bulkReads && !hasEntryToCommit
	if progress.Commit < progress.Last && progress.Commit == c.commit && !isSending {
		c.stuck++
	} else {
		c.stuck = 0
	}
	c.unanswered = 0
	c.commit = progress.Commit
	c.bulkReads = bulkReads
	c.wasIdle = progress.Commit >= progress.Last
	c.maySkip = c.stuck == 0
	if c.stuck < failedChecks {
		c.trouble = ""
		c.couldLead = false
		c.objects = false
	}
}

func (c *leaderCheck) setObjection(couldReplace bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// All disks may just have recovered together, so a leader that answers gets one more call.
	isConfirmed := c.couldLead || c.unanswered > failedChecks
	c.couldLead = couldReplace && c.trouble != ""
	c.objects = c.couldLead && isConfirmed
}

// verdictOn returns why the leader of a term does not serve this node, or "", and whether this node
// objects to that leader.
func (n *Node) verdictOn(term uint64) (trouble string, objects bool) {
	c := n.leaderCheck.Load()
	if c == nil || c.term != term {
		return "", false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trouble, c.objects
}

func (n *Node) wantsOtherLeader(term uint64) bool {
	_, objects := n.verdictOn(term)
	return objects
}

// couldReplace reports whether this node could serve as the leader without the present one: it and a
// majority of the voters have working disks, and can call each other. If all nodes have the same
// trouble, none could, and so leadership does not circle.
func (n *Node) couldReplace(ctx context.Context, leader Peer) bool {
	// This node may have missed its promotion. The leader counts only the objections of voters.
	if n.store.DiskProblems() != "" || n.Unfit() != "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	others := n.otherVotersExcept(leader.ID)
	return n.askToCall(ctx, n.self.ID, others, n.majority()-1) == nil
}
