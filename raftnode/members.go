package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Member is one server of the cluster's configuration.
type Member struct {
	Peer
	Voter   bool
	Leader  bool
	Health  Health        // as the leader sees it or, on other nodes, as gossip does; empty: unknown
	Contact time.Duration // time since the member last answered this leader; negative: unknown or never
	Match   uint64        // the member's log matches the leader's up to this index; 0: unknown
}

// Health is whether a member works.
type Health string

// The states of health.
const (
	Healthy    Health = statename.MemberHealthy
	CatchingUp Health = statename.MemberCatchingUp
	Silent     Health = statename.MemberSilent
)

// changeTimeout bounds one change of the configuration.
func (n *Node) changeTimeout() time.Duration { return timelimit.Commit.At(n.roundTrip) }

// maxPromotionLag is how many entries a non-voter may be behind the leader and still become a voter.
const maxPromotionLag = 64

// Members returns the members in the latest Raft configuration that this node knows. A member that
// was found at a new address has that address. Only the leader fills in Contact and Match.
func (n *Node) Members() []Member {
	r := n.raft.Load()
	if r == nil {
		return nil
	}
	_, leader := r.LeaderWithID()
	leading := r.State() == raft.Leader
	g := n.gossip.Load()
	var members []Member
	for _, s := range configuredServers(r) {
		m := Member{
			Peer:    n.addresses.withCurrentAddress(identity.PeerOf(s)),
			Voter:   s.Suffrage == raft.Voter,
			Leader:  s.ID == leader,
			Contact: -1,
		}
		if m.ID == n.self.ID {
			m.Address = n.self.Address
		}
		if leading {
			n.addContact(&m, r.CommitIndex())
		} else if g != nil {
			m.Health = healthByGossip(g, m.ID)
		}
		members = append(members, m)
	}
	return members
}

func (n *Node) addContact(m *Member, commit uint64) {
	if m.ID == n.self.ID {
		m.Contact = 0
		m.Match = commit
		m.Health = Healthy
		return
	}
	c := n.contacts.contactOf(m.ID)
	m.Match = c.match
	m.Health = Silent
	if !c.at.IsZero() {
		m.Contact = time.Since(c.at)
	}
	switch {
	case !n.isAlive(m.ID):
	case c.match+maxPromotionLag < commit:
		m.Health = CatchingUp
	default:
		m.Health = Healthy
	}
}

// isAlive reports whether a member has answered this leader recently.
func (n *Node) isAlive(id NodeID) bool {
	return id == n.self.ID || time.Since(n.contacts.contactOf(id).at) < n.silentAfter()
}

func (n *Node) silentAfter() time.Duration { return max(time.Second, 2*n.config.Profile.Heartbeat) }

func configuredServers(r *raft.Raft) []raft.Server {
	return r.GetConfiguration().Configuration().Servers
}

func (n *Node) otherVoters() (peers []Peer) {
	for _, s := range n.voterServers() {
		peers = append(peers, n.addresses.withCurrentAddress(identity.PeerOf(s)))
	}
	return peers
}

// voterServers returns the other voters as servers of Raft's configuration.
func (n *Node) voterServers() (others []raft.Server) {
	if r := n.raft.Load(); r != nil {
		for _, s := range configuredServers(r) { // this is Raft's own slice, so do not modify it
			if s.Suffrage == raft.Voter && s.ID != raft.ServerID(n.self.ID) {
				others = append(others, s)
			}
		}
	}
	return others
}

// findMember returns the member with that id or name.
func (n *Node) findMember(idOrName string) (Member, error) {
	for _, m := range n.Members() {
		if string(m.ID) == idOrName || m.Name == idOrName {
			return m, nil
		}
	}
	return Member{}, fmt.Errorf("%w: %q: 'weir raft list' shows the members", ErrNoMember, idOrName)
}

// changeMembership makes one membership change. The callback gets the current configuration. Only
// the lock from lockMembership keeps the configuration from changing meanwhile. Raft could check
// the configuration's index instead, but does not expose that index.
// The callback returns a nil future if nothing needs to change.
func (n *Node) changeMembership(ctx context.Context, what func(r *raft.Raft, now []raft.Server) (raft.IndexFuture, error)) error {
	if n.term.Load() == nil { // this node does not lead
		return ErrNotLeader
	}
	done, err := n.lockMembership(ctx)
	if err != nil {
		return err
	}
	defer done()
	r := n.raft.Load()
	future, err := what(r, configuredServers(r))
	if err != nil || future == nil {
		return err
	}
	err = n.awaitFuture(context.WithoutCancel(ctx), n.changeTimeout(), future) // the change continues even if the caller gives up
	if errors.Is(err, raft.ErrNotLeader) {
		return ErrNotLeader
	}
	if errors.Is(err, raft.ErrLeadershipLost) {
		return fmt.Errorf("%w: the change of the members may still take effect: check 'weir raft list'", err)
	}
	return err
}

// changeVoters is changeMembership for a change that is safe only while some peers answer. It polls them
// first. Another change or a hung disk can then hold the change up for seconds, in which a peer may die. So
// Raft must take the change within the timeout that the callback gets, or the peers are polled again.
func (n *Node) changeVoters(
	ctx context.Context, peers func() []Peer, what func(r *raft.Raft, now []raft.Server, timeout time.Duration) (raft.IndexFuture, error),
) error {
	pollLifetime := n.silentAfter() / 4
	for waited := time.Duration(0); waited < n.changeTimeout(); waited += pollLifetime {
		if err := n.pollPeers(ctx, peers); err != nil {
			return err
		}
		polled := time.Now()
		err := n.changeMembership(ctx, func(r *raft.Raft, now []raft.Server) (raft.IndexFuture, error) {
			timeout := pollLifetime - time.Since(polled)
			if timeout <= 0 {
				return nil, raft.ErrEnqueueTimeout
			}
			return what(r, now, timeout)
		})
		if !errors.Is(err, raft.ErrEnqueueTimeout) {
			return err
		}
	}
	return fmt.Errorf("the leader is too busy to change the members: check its disk, and try again: %w", raft.ErrEnqueueTimeout)
}

// lockMembership prevents other changes of the members or the leader until done is called.
func (n *Node) lockMembership(ctx context.Context) (done func(), err error) {
	select {
	case <-n.changing:
		return func() { n.changing <- struct{}{} }, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// MemberChange describes a completed change of the members.
type MemberChange struct {
	Action string // add, promote, demote, move (to another name or address), remove
	Member Peer
	Detail string
}

// reportChange reports a change, even if the caller that asked for it has gone.
func (n *Node) reportChange(ctx context.Context, action string, p Peer, detail string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), n.changeTimeout())
	defer cancel()
	return n.config.MembersChanged(ctx, MemberChange{Action: action, Member: p, Detail: detail})
}

// AddNonvoter adds a member that receives the log but does not vote, or changes a member's
// address.
func (n *Node) AddNonvoter(ctx context.Context, p Peer) error {
	action := "add"
	detail := "address=" + p.Address
	err := n.changeMembership(ctx, func(r *raft.Raft, now []raft.Server) (raft.IndexFuture, error) {
		for _, s := range now {
			switch other := identity.PeerOf(s); {
			case other.ID == p.ID:
				action = "move"
				detail = movedFrom(other, p)
			case n.hasNameOrAddressOf(other, p):
				return nil, fmt.Errorf("%w: %s has that name or address: remove it first", ErrRefused, other)
			}
		}
		return r.AddNonvoter(raft.ServerID(p.ID), identity.RaftAddress(p), 0, n.changeTimeout()), nil
	})
	if err != nil {
		return err
	}
	return n.reportChange(ctx, action, p, detail)
}

func movedFrom(old, now Peer) string { return fmt.Sprintf("address=%s, before %s", now.Address, old) }

// Promote makes a member a voter. It refuses a member that does not answer or has not caught up.
func (n *Node) Promote(ctx context.Context, id NodeID) error {
	candidate := func() []Peer {
		if m, err := n.findMember(string(id)); err == nil && !m.Voter {
			return []Peer{m.Peer}
		}
		return nil
	}
	return n.promoteMember(ctx, id, candidate, func(r *raft.Raft, p Peer) error {
		if !n.isAlive(id) {
			return fmt.Errorf("%w: %s has not answered this leader yet; "+
				"if this lasts, it is down or belongs to another cluster: see the leader's log", ErrRefused, p)
		}
		if behind := int64(r.CommitIndex()) - int64(n.contacts.contactOf(id).match); behind > maxPromotionLag {
			return fmt.Errorf("%w: %s is %d entries behind", ErrRefused, p, behind)
		}
		return nil
	})
}

// PromoteAbsent makes a member a voter although this leader cannot reach it, because the other
// voters may need its vote if this leader dies. It refuses unless the voters that answer would
// still be a majority.
func (n *Node) PromoteAbsent(ctx context.Context, id NodeID) error {
	return n.promoteMember(ctx, id, n.otherVoters, func(_ *raft.Raft, p Peer) error {
		voters := 2 // this leader and the absent member
		live := 1   // this leader
		for _, other := range n.otherVoters() {
			voters++
			if n.isAlive(other.ID) {
				live++
			}
		}
		if 2*live <= voters {
			return fmt.Errorf("%w: with %s, only %d of %d voters would answer", ErrRefused, p, live, voters)
		}
		return nil
	})
}

// promoteMember makes a member a voter, unless check refuses that after a poll of the peers.
func (n *Node) promoteMember(ctx context.Context, id NodeID, peers func() []Peer, check func(*raft.Raft, Peer) error) error {
	var promoted Peer
	err := n.changeVoters(ctx, peers, func(r *raft.Raft, now []raft.Server, timeout time.Duration) (raft.IndexFuture, error) {
		promoted = Peer{} // another caller may have promoted it since the last try
		for _, s := range now {
			if s.ID != raft.ServerID(id) {
				continue
			}
			if s.Suffrage == raft.Voter {
				return nil, nil
			}
			if err := check(r, identity.PeerOf(s)); err != nil {
				return nil, err
			}
			promoted = identity.PeerOf(s)
			return r.AddVoter(s.ID, s.Address, 0, timeout), nil
		}
		return nil, fmt.Errorf("%w: %s", ErrNoMember, id)
	})
	if err != nil || promoted.ID == "" {
		return err
	}
	return n.reportChange(ctx, "promote", promoted, "now a voter")
}

// Demote makes a voter a non-voter. It refuses in the same cases as Remove. A leader that is to
// demote itself transfers leadership and returns ErrNotLeader, so that the next leader demotes it.
func (n *Node) Demote(ctx context.Context, id NodeID, force bool) error {
	if n.term.Load() == nil {
		return ErrNotLeader // only the leader knows for sure who votes
	}
	m, err := n.findMember(string(id))
	if err != nil || !m.Voter {
		return err
	}
	if m.ID == n.self.ID {
		return n.transferBeforeRemoval(ctx, m, force)
	}
	err = n.changeVoters(ctx, n.otherVoters, func(r *raft.Raft, now []raft.Server, timeout time.Duration) (raft.IndexFuture, error) {
		if err := n.mayRemove(now, m, force); err != nil {
			return nil, err
		}
		return r.DemoteVoter(raft.ServerID(m.ID), 0, timeout), nil
	})
	if err != nil {
		return err
	}
	return n.reportChange(ctx, "demote", m.Peer, "no longer a voter")
}

// Remove removes a member. It refuses if the remaining voters would have no majority that
// answers and, without force, if the cluster could then not survive the loss of another node. A
// leader that is to remove itself transfers leadership and returns ErrNotLeader: the next
// leader removes it.
func (n *Node) Remove(ctx context.Context, idOrName string, force bool) error {
	detail := ""
	if force {
		detail = "forced"
	}
	return n.removeMember(ctx, idOrName, force, detail)
}

func (n *Node) removeMember(ctx context.Context, idOrName string, force bool, detail string) error {
	m, err := n.findMember(idOrName)
	if err != nil {
		return err
	}
	if m.ID == n.self.ID {
		return n.transferBeforeRemoval(ctx, m, force)
	}
	err = n.changeVoters(ctx, n.otherVoters, func(r *raft.Raft, now []raft.Server, timeout time.Duration) (raft.IndexFuture, error) {
		if err := n.mayRemove(now, m, force); err != nil {
			return nil, err
		}
		n.log.Info("removing a member", "member", m.Peer, "id", m.ID, "force", force)
		return r.RemoveServer(raft.ServerID(m.ID), 0, timeout), nil
	})
	if err != nil {
		return err
	}
	return n.reportChange(ctx, "remove", m.Peer, detail)
}

// mayRemove refuses to take the vote from m if the remaining voters that answer would be no majority.
// Without force, it also refuses if m answers, and one more failure would then cost the majority.
func (n *Node) mayRemove(now []raft.Server, m Member, force bool) error {
	voters := 0
	live := 0
	for _, s := range now {
		if s.Suffrage == raft.Voter && s.ID != raft.ServerID(m.ID) {
			voters++
			if n.isAlive(NodeID(s.ID)) {
				live++
			}
		}
	}
	majority := voters/2 + 1
	hasVote := slices.ContainsFunc(now, func(s raft.Server) bool { return s.ID == raft.ServerID(m.ID) && s.Suffrage == raft.Voter })
	leavesBareMajority := live == majority && voters > 1
	switch {
	case !hasVote: // m.Voter may be older than a promotion
		return nil
	case voters == 0:
		return fmt.Errorf("%w: %s is the only voter", ErrRefused, m.Peer)
	case live < majority:
		return fmt.Errorf("%w: without %s, only %d of the %d remaining voters answer, and a majority needs %d: restart or add nodes first",
			ErrRefused, m.Peer, live, voters, majority)
	case !force && n.isAlive(m.ID) && leavesBareMajority:
		return fmt.Errorf("%w: %s is healthy, and without it the cluster could not survive the loss of another node: "+
			"add a node first, or use --force", ErrRefused, m.Peer)
	}
	return nil
}

// Leader returns the leader that this node knows.
func (n *Node) Leader() (Peer, bool) {
	r := n.raft.Load()
	if r == nil {
		return Peer{}, false
	}
	address, _ := r.LeaderWithID()
	if address == "" {
		return Peer{}, false
	}
	p, err := identity.ParsePeer(address)
	return p, err == nil
}
