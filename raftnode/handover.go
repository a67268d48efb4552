package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/sys/syserr"
	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// Transfer makes the member with that id or name the leader. If to is empty, it tries the
// voters that answer, by Config.RankSuccessor and then the most up-to-date one first.
func (n *Node) Transfer(ctx context.Context, to string) error {
	r := n.raft.Load()
	if r == nil || r.State() != raft.Leader {
		return ErrNotLeader
	}
	done, err := n.lockMembership(ctx)
	if err != nil {
		return err
	}
	defer done()
	if to == "" {
		err = n.offerLeadership(ctx, r)
	} else {
		m, unknown := n.findMember(to)
		switch {
		case unknown != nil:
			return unknown
		case m.ID == n.self.ID:
			return nil
		case !m.Voter:
			return fmt.Errorf("%w: %s is not a voter", ErrRefused, m.Peer)
		}
		err = n.transferTo(ctx, r, m)
	}
	if err != nil {
		return fmt.Errorf("%w: leadership was not transferred: %w", ErrRefused, err)
	}
	return nil
}

// offerLeadership transfers leadership to one of the transfer candidates. If none accepts, it returns
// the first candidate's error.
func (n *Node) offerLeadership(ctx context.Context, r *raft.Raft) (first error) {
	// a new leader has not heard from any follower yet
	heard, cancel := context.WithTimeout(ctx, 2*n.config.Profile.Heartbeat)
	defer cancel()
	if n.contacts.awaitAnswers(heard, func() bool { return len(n.transferCandidates()) > 0 }) != nil {
		return errors.New("no other voter answers")
	}
	for _, m := range n.transferCandidates() {
		err := n.transferTo(ctx, r, m)
		if err == nil || r.State() != raft.Leader {
			// if this node no longer leads, an earlier candidate has won after all
			return nil
		}
		first = cmp.Or(first, err)
		if ctx.Err() != nil {
			break
		}
	}
	return first
}

// transferCandidates returns the other voters that answer, the best successor first.
func (n *Node) transferCandidates() []Member {
	candidates := slices.DeleteFunc(n.Members(), func(m Member) bool { return !m.Voter || m.ID == n.self.ID || !n.isAlive(m.ID) })
	slices.SortStableFunc(candidates, func(a, b Member) int {
		return cmp.Or(cmp.Compare(n.config.RankSuccessor(a.ID), n.config.RankSuccessor(b.ID)), cmp.Compare(b.Match, a.Match))
	})
	return candidates
}

// transferTo transfers leadership to a member: it waits until the member has the whole log, then
// tells it to start an election at once. Proposals wait meanwhile.
//
// Raft's own LeadershipTransfer does the same and is not used: after two that failed, a node
// that is elected again can refuse every entry until it restarts.
func (n *Node) transferTo(ctx context.Context, r *raft.Raft, m Member) error {
	if err := n.checkSuccessor(ctx, m); err != nil {
		return err
	}
	timeout := n.config.Profile.Election + timelimit.SuccessorLog.At(n.roundTrip)
	ready, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s did not receive the whole log within %v", m.Peer, timeout))
	defer cancel()
	resume, err := n.proposer.pauseProposals(ready)
	if err != nil {
		return err
	}
	defer resume()
	if err := n.contacts.awaitAnswers(ready, func() bool { return n.contacts.contactOf(m.ID).match >= r.LastIndex() }); err != nil {
		return err
	}
	return n.sendTimeoutNow(ctx, r, m)
}

// checkSuccessor returns an error unless a member is fit to lead, and a majority of the voters can call it.
// As the leader, it would otherwise have to step down. The checks run together, since each takes round trips.
func (n *Node) checkSuccessor(ctx context.Context, m Member) error {
	var checks sync.WaitGroup
	defer checks.Wait()
	timeout := timelimit.Callable.At(n.roundTrip)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer within %v", timeout))
	defer cancel()
	ownCall := make(chan error, 1)
	othersCalls := make(chan error, 1)
	checks.Go(func() {
		_, err := n.stream.TestCall(ctx, m.Peer)
		ownCall <- err
	})
	const known = 2 // the member and this node
	checks.Go(func() { othersCalls <- n.askToCall(ctx, m.ID, n.otherVotersExcept(m.ID), n.majority()-known) })
	if err := n.checkFitToLead(ctx, m); err != nil {
		return err
	}
	if err := <-ownCall; err != nil {
		return fmt.Errorf("the leader cannot call %s: %w", m.Peer, err)
	}
	if err := <-othersCalls; err != nil {
		return fmt.Errorf("no majority of the voters can call %s: %w", m.Peer, err)
	}
	return nil
}

// checkFitToLead returns an error if a member does not answer, lags too far behind, or cannot write
// to its disk. The disk needs a separate probe: heartbeats never touch it, and a candidate has to
// write before it gets votes.
func (n *Node) checkFitToLead(ctx context.Context, m Member) error {
	commit := n.raft.Load().CommitIndex()
	switch {
	case !n.isAlive(m.ID):
		return fmt.Errorf("%s does not answer", m.Peer)
	case m.Match+maxPromotionLag < commit:
		return fmt.Errorf("%s is %d entries behind", m.Peer, commit-m.Match)
	}
	probeTimeout := timelimit.DiskProbe.At(n.roundTrip)
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, fmt.Errorf("its disk or its network did not respond within %v", probeTimeout))
	defer cancel()
	again := time.NewTicker(probeTimeout / 10)
	defer again.Stop()
	for {
		err := n.stream.SendRequest(ctx, m.Peer, transport.ForProbe, n.currentClusterID())
		if err == nil {
			return nil
		}
		if syserr.IsConnectionRefused(err) {
			return fmt.Errorf("%s does not answer: %w", m.Peer, err)
		}
		select {
		case <-again.C: // the member's disk may have recovered
		case <-ctx.Done():
			return fmt.Errorf("%s cannot lead now: %w", m.Peer, context.Cause(ctx))
		}
	}
}

// sendTimeoutNow tells a member to start an election, and returns once this node is no longer the
// leader. It waits for up to two election timeouts, since a busy machine may need one of them just
// to write a vote to disk.
func (n *Node) sendTimeoutNow(ctx context.Context, r *raft.Raft, m Member) error {
	told := make(chan error, 1)
	n.transfers.Go(func() {
		request := &raft.TimeoutNowRequest{RPCHeader: n.ownHeader()}
		told <- n.wire.TimeoutNow(raft.ServerID(m.ID), identity.RaftAddress(m.Peer), request, new(raft.TimeoutNowResponse))
	})
	timeout := 2*n.config.Profile.Election + timelimit.Succession.At(n.roundTrip)
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%s was not elected within %v", m.Peer, timeout))
	defer cancel()
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	for r.State() == raft.Leader {
		select {
		case err := <-told:
			if err != nil {
				return fmt.Errorf("tell %s to start an election: %w", m.Peer, err)
			}
		case <-look.C:
		case <-ctx.Done():
			if r.State() == raft.Leader { // otherwise ctx may be the term's, which the transfer has ended
				return context.Cause(ctx)
			}
		}
	}
	return nil
}

// handOverOnStop transfers leadership if this node leads and there is another voter.
func (n *Node) handOverOnStop(r *raft.Raft) {
	if r.State() != raft.Leader || len(n.otherVoters()) == 0 {
		return
	}
	timeout := timelimit.Transfer.At(n.roundTrip)
	ctx, cancel := context.WithTimeoutCause(context.Background(), timeout, fmt.Errorf("no other node has taken over within %v", timeout))
	defer cancel()
	if err := n.Transfer(ctx, ""); err != nil && !errors.Is(err, ErrNotLeader) {
		n.log.Warn("this leader stops without a successor", "error", err)
	}
}

// transferBeforeRemoval transfers leadership so that the next leader can remove or demote this node.
func (n *Node) transferBeforeRemoval(ctx context.Context, self Member, force bool) error {
	if err := n.pollPeers(ctx, n.otherVoters); err != nil {
		return err
	}
	if err := n.mayRemove(configuredServers(n.raft.Load()), self, force); err != nil {
		return err
	}
	n.log.Info("transferring leadership so that the next leader can remove or demote this node")
	if err := n.Transfer(ctx, ""); err != nil {
		return err
	}
	return ErrNotLeader
}

// pollPeers returns once each of the peers has answered a new request or counts as silent. Without
// this wait, a peer that has just died would count as alive, and a new leader would not have heard
// from any peer yet.
func (n *Node) pollPeers(ctx context.Context, peers func() []Peer) error {
	t := n.term.Load()
	begun := time.Now()
	if t == nil {
		return ErrNotLeader
	}
	// A peer is undecided if it has answered no request that was sent after this call began, but may still
	// do so: it has answered recently, or the term is too young to tell.
	undecided := func(p Peer) bool {
		return n.contacts.contactOf(p.ID).asked.Before(begun) && (n.isAlive(p.ID) || time.Since(t.since) < 2*n.config.Profile.Heartbeat)
	}
	heard, cancel := context.WithTimeout(ctx, 2*n.silentAfter())
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)() // stop waiting when the term ends, since nobody answers a former leader
	_ = n.contacts.awaitAnswers(heard, func() bool { return !slices.ContainsFunc(peers(), undecided) })
	if t.ctx.Err() != nil {
		return ErrNotLeader
	}
	return context.Cause(ctx)
}
