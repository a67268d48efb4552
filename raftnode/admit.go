package raftnode

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"
)

// admit brings a node that asks to join one step closer to being a voter: it replaces a dead
// member with the same name or address, adds the node as a non-voter, and promotes it once it
// has caught up. The node repeats its request until it votes.
func (n *Node) admit(ctx context.Context, p Peer) (voter bool, err error) {
	for _, m := range n.Members() {
		switch {
		case m.ID == p.ID && m.Peer == p && m.Voter:
			return true, nil
		case m.ID == p.ID && m.Peer == p:
			err := n.promoteJoiner(ctx, p.ID)
			return err == nil, err
		case m.ID == p.ID:
			err := n.move(ctx, m, p)
			return m.Voter && err == nil, err
		case m.Name == p.Name || m.Address == p.Address:
			if err := n.replace(ctx, m, p); err != nil {
				return false, err
			}
		}
	}
	return false, n.AddNonvoter(ctx, p)
}

// ErrNoVote is Config.MayVote's answer for a member that is to serve without a vote.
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

// move changes the name or address of a member.
func (n *Node) move(ctx context.Context, m Member, p Peer) error {
	if n.term.Load() == nil {
		return ErrNotLeader
	}
	n.log.Info("member changed its name or address", "from", m.Peer, "to", p, "id", p.ID)
	err := n.change(ctx, func(r *raft.Raft, now []raft.Server) (raft.IndexFuture, error) {
		for _, s := range now {
			if other := peerOf(s); other.ID != p.ID && (other.Name == p.Name || other.Address == p.Address) {
				return nil, fmt.Errorf("%w: %s has that name or address", ErrRefused, other)
			}
		}
		if m.Voter {
			return r.AddVoter(raft.ServerID(p.ID), p.raftAddress(), 0, changeTimeout), nil
		}
		return r.AddNonvoter(raft.ServerID(p.ID), p.raftAddress(), 0, changeTimeout), nil
	})
	if err != nil {
		return err
	}
	return n.changed(ctx, "move", p, movedFrom(m.Peer, p))
}

// replace removes a member that lost its data: p has its name or address, but a new id.
func (n *Node) replace(ctx context.Context, old Member, p Peer) error {
	if n.term.Load() == nil {
		return ErrNotLeader // only the leader knows who is alive
	}
	if n.alive(old.ID) {
		return fmt.Errorf("%w: %s, another node with that name or address, is alive", ErrRefused, old.Peer)
	}
	if since := time.Since(n.leadingSince()); since < n.config.Profile.Heartbeat*2 {
		return fmt.Errorf("%w: this leader was elected only %v ago and cannot tell yet whether %s is dead", ErrRefused, since.Round(time.Millisecond), old.Peer)
	}
	n.log.Info("member came back without data; replacing it", "member", old.Peer, "old_id", old.ID, "new_id", p.ID)
	return n.remove(ctx, string(old.ID), false, "lost its data; joins again as node "+string(p.ID))
}

func (n *Node) leadingSince() time.Time {
	if t := n.term.Load(); t != nil {
		return t.since
	}
	return time.Now()
}
