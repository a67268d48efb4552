package raftnode

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// resignation says when a leader stepped down because it could not serve.
type resignation struct {
	term uint64
	at   time.Time
}

// abstention is how long a leader that has stepped down leaves elections to the others. It cannot
// abstain for good: if another voter fails, only this one may be able to win.
const abstention = 12 * time.Second

// weighObjection records a follower's objection; see leadercheck.go. This leader steps down if the
// voters that object or are silent are a majority. Otherwise each majority has a node that it serves.
//
// To step down, the leader stops sending. Raft makes it a follower when its lease ends, and the others
// elect. A leadership transfer would need just those calls and entries that do not get through.
func (n *Node) weighObjection(from NodeID, term uint64) {
	n.contacts.recordObjection(from, term)
	var objecting, silent []string
	for _, voter := range n.otherVoters() {
		switch {
		case time.Since(n.contacts.contactOf(voter.ID).objected) < n.silentAfter():
			objecting = append(objecting, voter.Name)
		case !n.isAlive(voter.ID):
			silent = append(silent, voter.Name)
		}
	}
	if len(objecting) == 0 || len(objecting)+len(silent) < n.majority() {
		return
	}
	if current, leads := n.currentTerm(); leads && current == term {
		n.resignation.Store(&resignation{term: term, at: time.Now()})
		n.log.Warn("giving way to another leader: most voters cannot call this node or get its entries",
			"objecting", objecting, "silent", silent)
	}
}

func (n *Node) hasGivenWayIn(term uint64) bool {
	last := n.resignation.Load()
	return last != nil && last.term == term
}

func (n *Node) hasJustGivenWay() bool {
	last := n.resignation.Load()
	return last != nil && time.Since(last.at) < abstention
}

// defersToSoundNodes reports whether this node leaves the first election to the others, because it may have the
// same trouble as the leader. Replacing two such leaders in turn would take twice as long.
func (n *Node) defersToSoundNodes(r *raft.Raft) bool {
	return n.mayBeCutOff.Load() && time.Since(n.lastLeaderContact(r)) < 4*n.config.Profile.Heartbeat
}

// majority returns how many votes elect a leader. This node must be a voter.
func (n *Node) majority() int { return (len(n.voterServers())+1)/2 + 1 }

func (n *Node) otherVotersExcept(id NodeID) []Peer {
	return slices.DeleteFunc(n.otherVoters(), func(p Peer) bool { return p.ID == id })
}

// askToCall returns nil once enough of the voters have shown that their disks work, and that they
// can call a candidate. Otherwise it returns the first failure.
func (n *Node) askToCall(ctx context.Context, candidate NodeID, voters []Peer, enough int) error {
	if enough <= 0 {
		return nil
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan error, len(voters))
	for _, voter := range voters {
		asking.Go(func() { answers <- n.stream.AskToCall(ctx, voter, candidate) })
	}
	var first error
	for range voters {
		if err := <-answers; err != nil {
			first = cmp.Or(first, err)
			continue
		}
		enough--
		if enough == 0 {
			return nil
		}
	}
	return cmp.Or(first, errors.New("there are too few voters"))
}
