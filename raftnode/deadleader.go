package raftnode

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// When a leader's process ends, its kernel closes all its connections and refuses new ones. A follower that
// sees both need not wait for Raft's heartbeat timeout. A firewall can cause the same signs, so the leader
// first gets time to connect again, and a majority must agree in a pre-vote.

// earlyRetryDelay is the pause before a follower repeats a call of an early election.
const earlyRetryDelay = 20 * time.Millisecond

// deadLeader is a follower's evidence that the leader of a term has died.
type deadLeader struct {
	id       NodeID
	term     uint64
	conns    transport.ConnCount // from the leader; another connection refutes the evidence
	graceEnd time.Time           // a living leader would have connected again by this time
}

// replaceDeadLeaders starts an early election whenever the leader's process ends, until ctx ends.
// If that election fails, Raft's own timeout still applies.
func (n *Node) replaceDeadLeaders(ctx context.Context, r *raft.Raft) {
	for {
		select {
		case <-n.stream.Callers.HangUps():
		case <-ctx.Done():
			return
		}
		attempt, cancel := context.WithTimeout(ctx, 2*n.config.Profile.Heartbeat)
		if dead := n.examineLeader(attempt, r); dead != nil {
			n.deadLeader.Store(dead)
			n.campaignEarly(attempt, r, dead)
		}
		cancel()
	}
}

// examineLeader returns nil unless the leader has no connection to this node, and refuses a new one.
func (n *Node) examineLeader(ctx context.Context, r *raft.Raft) *deadLeader {
	term := r.CurrentTerm()
	leader, ok := n.Leader()
	conns := n.stream.Callers.CountOf(leader.ID)
	if !ok || leader.ID == n.self.ID || conns.Open > 0 {
		return nil
	}
	for range 3 { // a dying process may close its port last, and reset a connection that it had accepted
		begun := time.Now()
		_, err := n.stream.TestCall(ctx, n.addresses.withCurrentAddress(leader))
		if syserr.IsConnectionRefused(err) {
			// Raft pauses for up to a fifth of the timeout between heartbeats. A new connection takes three round trips.
			grace := n.config.Profile.Heartbeat/5 + 3*time.Since(begun)
			return &deadLeader{id: leader.ID, term: term, conns: conns, graceEnd: time.Now().Add(grace)}
		}
		if err == nil || retry.Sleep(ctx, earlyRetryDelay) != nil {
			break
		}
	}
	return nil
}

func (n *Node) isStillMissing(r *raft.Raft, dead *deadLeader) bool {
	return r.CurrentTerm() == dead.term && n.stream.Callers.CountOf(dead.id) == dead.conns
}

// isLeaderDead reports whether this node has given up on the leader that Raft still names.
func (n *Node) isLeaderDead(r *raft.Raft) bool {
	dead := n.deadLeader.Load()
	return dead != nil && !time.Now().Before(dead.graceEnd) && n.isStillMissing(r, dead)
}

// campaignEarly starts an election after a successful pre-vote, unless a better candidate is at work.
func (n *Node) campaignEarly(ctx context.Context, r *raft.Raft, dead *deadLeader) {
	if n.shouldSkipElection() || !n.collectPreVotes(ctx, r, dead) {
		return
	}
	n.delivering.Lock() // so that this node grants no vote between the check and its own candidacy
	defer n.delivering.Unlock()
	hasCompetitor := n.competitors.isSeenSince(time.Now().Add(-n.config.Profile.Heartbeat))
	if hasCompetitor || ctx.Err() != nil {
		return
	}
	if r.State() != raft.Follower || !n.isLeaderDead(r) {
		return
	}
	n.log.Info("starting an election early: the leader has closed its connections, and refuses new ones")
	n.askRaft(ctx, raft.RPC{Command: &raft.TimeoutNowRequest{RPCHeader: n.ownHeader()}})
}

// collectPreVotes makes the pre-vote that Raft leaves out after TimeoutNow, and reports whether a majority has agreed.
func (n *Node) collectPreVotes(ctx context.Context, r *raft.Raft, dead *deadLeader) bool {
	voters := n.otherVoters()
	answers := make(chan bool, len(voters))
	for _, voter := range voters {
		n.transfers.Go(func() { answers <- voter.ID != dead.id && n.awaitPreVote(ctx, r, dead, voter) })
	}
	missing := n.majority() - 1
	for range voters {
		select {
		case isGranted := <-answers:
			if isGranted {
				missing--
			}
		case <-ctx.Done():
			return false
		}
		if missing == 0 {
			return true
		}
	}
	return false
}

// awaitPreVote asks a voter until it agrees. The first request comes too early for that, but it opens the
// connection, and shows this node to its competing candidates.
func (n *Node) awaitPreVote(ctx context.Context, r *raft.Raft, dead *deadLeader, voter Peer) bool {
	backoff := retry.Backoff{Min: earlyRetryDelay / 2, Max: n.config.Profile.Heartbeat}
	for n.isStillMissing(r, dead) {
		end := logEndOf(r)
		request := &raft.RequestPreVoteRequest{RPCHeader: n.ownHeader(), Term: dead.term + 1, LastLogIndex: end.Index, LastLogTerm: end.Term}
		var answer raft.RequestPreVoteResponse
		err := n.wire.RequestPreVote(raft.ServerID(voter.ID), identity.RaftAddress(voter), request, &answer)
		if err == nil && answer.Granted && !time.Now().Before(dead.graceEnd) {
			return true
		}
		pause := backoff.Next()
		if err == nil { // after an error, Raft has dropped a pooled connection, and the next one may work
			pause = max(pause, time.Until(dead.graceEnd))
		}
		if retry.Sleep(ctx, pause) != nil {
			break
		}
	}
	return false
}

// ownHeader returns the header of a call that this node makes in Raft's place.
func (n *Node) ownHeader() raft.RPCHeader {
	self := raft.ServerID(n.self.ID)
	return raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax,
		ID:              []byte(self),
		Addr:            n.wire.EncodePeer(self, identity.RaftAddress(n.self)),
	}
}
