package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// admitPeer brings a node that asks to join one step closer to being a voter: it replaces a dead
// member with the same name or address, adds the node as a non-voter, and promotes it once it
// has caught up. The node repeats its request until it votes.
func (n *Node) admitPeer(ctx context.Context, p Peer) (voter bool, err error) {
	members := n.Members()
	i := slices.IndexFunc(members, func(m Member) bool { return m.ID == p.ID })
	if i < 0 {
		return false, n.admitNew(ctx, members, p)
	}
	m := members[i]
	// Compare with Raft's configuration, so that the node keeps asking until its address is stored
	// there.
	m.Peer, _ = n.storedPeer(p.ID)
	switch {
	case m.Peer != p:
		err := n.moveMember(ctx, m, p)
		return m.Voter && err == nil, err
	case m.Voter:
		return true, nil
	}
	err = n.promoteJoiner(ctx, p.ID)
	return err == nil, err
}

// admitNew adds a node that is not a member, replacing at most one member that has lost its data.
// If one member has the node's name and another has its address, admitNew refuses: the second
// member has probably moved, and still has its data.
func (n *Node) admitNew(ctx context.Context, members []Member, p Peer) error {
	members = slices.DeleteFunc(members, func(m Member) bool { return m.Name != p.Name && m.Address != p.Address })
	if len(members) > 1 {
		return fmt.Errorf("%w: both %s and %s have that name or address: start the one that has moved, or remove it",
			ErrRefused, members[0].Peer, members[1].Peer)
	}
	for _, m := range members {
		if err := n.replaceWipedMember(ctx, m, p); err != nil {
			return err
		}
	}
	return n.AddNonvoter(ctx, p)
}

// hasNameOrAddressOf reports whether the member other has p's name or address. If p was verified to
// be at that address, other must have left it, so the address is no conflict. This happens when two
// nodes swap addresses.
func (n *Node) hasNameOrAddressOf(other, p Peer) bool {
	isVerified := n.addresses.hasFound(p) || (p == n.self && !n.isAlive(other.ID))
	other = n.addresses.withCurrentAddress(other)
	if other.ID == n.self.ID {
		other.Address = n.self.Address
	}
	return other.Name == p.Name || (other.Address == p.Address && !isVerified)
}

// ErrNoVote is returned by Config.MayVote for a member that should stay a non-voter.
var ErrNoVote = errors.New("the member gets no vote")

func (n *Node) promoteJoiner(ctx context.Context, id NodeID) error {
	if n.term.Load() == nil {
		return ErrNotLeader
	}
	if err := n.config.MayVote(id); err != nil {
		return err
	}
	return n.Promote(ctx, id)
}

// moveMember changes the name or address of a member.
func (n *Node) moveMember(ctx context.Context, m Member, p Peer) error {
	if n.term.Load() == nil {
		return ErrNotLeader
	}
	if m.ID == n.self.ID || n.isAlive(m.ID) {
		if err := n.checkHasLeft(ctx, m.Peer, p.Address); err != nil {
			return err
		}
	}
	err := n.changeMembership(ctx, func(r *raft.Raft, now []raft.Server) (raft.IndexFuture, error) {
		for _, s := range now {
			if other := identity.PeerOf(s); other.ID != p.ID && n.hasNameOrAddressOf(other, p) {
				return nil, fmt.Errorf("%w: %s has that name or address", ErrRefused, other)
			}
		}
		if m.Voter {
			return r.AddVoter(raft.ServerID(p.ID), identity.RaftAddress(p), 0, n.changeTimeout()), nil
		}
		return r.AddNonvoter(raft.ServerID(p.ID), identity.RaftAddress(p), 0, n.changeTimeout()), nil
	})
	if err != nil {
		return err
	}
	n.log.Info("member changed its name or address", "from", m.Peer, "to", p, "id", p.ID)
	return n.reportChange(ctx, "move", p, movedFrom(m.Peer, p))
}

// replaceWipedMember removes a member that lost its data: p has its name or address, but a new id.
func (n *Node) replaceWipedMember(ctx context.Context, old Member, p Peer) error {
	if n.term.Load() == nil {
		return ErrNotLeader // only the leader knows who is alive
	}
	if n.isAlive(old.ID) {
		return fmt.Errorf("%w: %s, another node with that name or address, is alive", ErrRefused, old.Peer)
	}
	if since := time.Since(n.leadingSince()); since < n.config.Profile.Heartbeat*2 {
		return fmt.Errorf("%w: this leader was elected only %v ago and cannot tell yet whether %s is dead",
			ErrRefused, since.Round(time.Millisecond), old.Peer)
	}
	n.log.Info("member came back without data; replacing it", "member", old.Peer, "old_id", old.ID, "new_id", p.ID)
	return n.removeMember(ctx, string(old.ID), false, "lost its data; joins again as node "+string(p.ID))
}

func (n *Node) leadingSince() time.Time {
	if t := n.term.Load(); t != nil {
		return t.since
	}
	return time.Now()
}
