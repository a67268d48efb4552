package buildlog

import (
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

const (
	membersEvery = 500 * time.Millisecond
	// tolerance is how long a peer may be away or leave a request unanswered before
	// another voter, if there is one, gets the copies.
	tolerance = 3 * time.Second
	// trailEvery is how often a peer that is not needed for a majority gets the new
	// part of a log.
	trailEvery = time.Second
)

// replicate runs a replicator for each node that gets copies.
func (t *term) replicate(ctx context.Context) error {
	stops := make(map[*replicator]func())
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	for {
		others, quorum := t.others()
		gone, fresh := t.retarget(others, quorum)
		for _, r := range gone {
			stops[r]()
			delete(stops, r)
		}
		for _, r := range fresh {
			stops[r] = r.start(ctx)
		}
		if err := retry.Sleep(ctx, membersEvery); err != nil {
			return err
		}
	}
}

// retarget updates the list of peers that get copies.
func (t *term) retarget(others []raftnode.NodeID, quorum int) (gone, fresh []*replicator) {
	t.mu.Lock()
	ids := choose(others, quorum, t.peers)
	t.quorum = quorum
	for _, r := range t.peers {
		if !slices.Contains(ids, r.id) {
			gone = append(gone, r)
		}
	}
	for _, r := range gone {
		t.remove(r)
	}
	for _, id := range ids {
		if !slices.ContainsFunc(t.peers, func(r *replicator) bool { return r.id == id }) {
			r := newReplicator(t, id)
			t.add(r)
			fresh = append(fresh, r)
		}
	}
	var ready []*flow
	for _, f := range t.flows { // the quorum may be smaller now, or a proposal may have failed
		t.trail(f)
		ready = t.consider(f, ready)
	}
	t.mu.Unlock()
	t.propose(ready)
	return gone, fresh
}

// choose selects the voters that get copies: enough for a majority, and two if there are two.
// It keeps the current ones unless they fail.
func choose(others []raftnode.NodeID, quorum int, now []*replicator) []raftnode.NodeID {
	want := min(len(others), max(2, quorum-1))
	var chosen, failing []raftnode.NodeID
	for _, r := range now {
		switch {
		case !slices.Contains(others, r.id):
		case r.failing():
			failing = append(failing, r.id)
		case len(chosen) < want:
			chosen = append(chosen, r.id)
		}
	}
	for _, id := range others {
		if len(chosen) < want && !slices.Contains(chosen, id) && !slices.Contains(failing, id) {
			chosen = append(chosen, id)
		}
	}
	return append(chosen, failing[:min(len(failing), want-len(chosen))]...)
}

// add adds a peer for every unsealed log. mu is held.
func (t *term) add(r *replicator) {
	t.peers = append(t.peers, r)
	for _, f := range t.flows {
		f.copies = append(f.copies, replica{to: r, sent: unknown})
		t.release(f)
	}
}

// remove removes a peer. What it has on disk no longer counts. mu is held.
func (t *term) remove(r *replicator) {
	t.peers = slices.DeleteFunc(t.peers, func(o *replicator) bool { return o == r })
	for _, f := range t.flows {
		f.copies = slices.DeleteFunc(f.copies, func(c replica) bool { return c.to == r })
		if f.only == r {
			t.release(f)
		}
	}
}
