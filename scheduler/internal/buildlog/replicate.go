package buildlog

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/raftnode"
)

const (
	memberCheckInterval = 500 * time.Millisecond
	// failureMemory is how long a peer that has failed is the last choice.
	failureMemory = time.Minute
	// trailInterval is how often a peer that is not needed for a majority is sent the new bytes of
	// a log.
	trailInterval = time.Second
)

// runReplicators runs a replicator for each node that gets copies.
func (t *term) runReplicators(ctx context.Context) error {
	stops := make(map[*replicator]func())
	defer func() {
		for _, stop := range stops {
			stop()
		}
	}()
	for {
		gone, fresh := t.updatePeers(t.readLayout())
		for _, r := range gone {
			stops[r]()
			delete(stops, r)
		}
		for _, r := range fresh {
			stops[r] = r.start(ctx)
		}
		if err := retry.Sleep(ctx, memberCheckInterval); err != nil {
			return err
		}
	}
}

// updatePeers updates the list of peers that get copies.
func (t *term) updatePeers(l layout) (gone, fresh []*replicator) {
	t.mu.Lock()
	var current, failing []raftnode.NodeID
	for _, r := range t.peers {
		current = append(current, r.id)
		if r.isFailing() {
			failing = append(failing, r.id)
			t.failedAt[r.id] = time.Now()
		}
	}
	maps.DeleteFunc(t.failedAt, func(_ raftnode.NodeID, at time.Time) bool { return time.Since(at) > failureMemory })
	ids := l.chooseReplicaTargets(current, t.failedAt)
	t.layout = l
	t.quorum = l.quorum
	t.needsOtherZone = l.zones.NeedsTwo() && slices.ContainsFunc(ids, func(id raftnode.NodeID) bool {
		return l.zones.Apart(l.self, id) && !l.isSilent(id) && !slices.Contains(failing, id)
	})
	for _, r := range t.peers {
		if !slices.Contains(ids, r.id) {
			gone = append(gone, r)
		}
	}
	for _, r := range gone {
		t.removePeer(r)
	}
	for _, id := range ids {
		if !slices.ContainsFunc(t.peers, func(r *replicator) bool { return r.id == id }) {
			r := newReplicator(t, id)
			t.addPeer(r)
			fresh = append(fresh, r)
		}
	}
	var ready []*flow
	for _, f := range t.flows { // Check every flow again: the quorum may be smaller now, or a proposal may have failed.
		t.feedTrailingPeers(f)
		ready = t.appendIfReplicated(f, ready)
	}
	t.mu.Unlock()
	t.proposeCompletion(ready)
	return gone, fresh
}

// addPeer adds a peer, which will get a copy of every incomplete log. mu is held.
func (t *term) addPeer(r *replicator) {
	t.peers = append(t.peers, r)
	for _, f := range t.flows {
		f.copies = append(f.copies, replica{to: r, state: replicaUnprobed})
		t.clearEagerPeer(f)
	}
}

// removePeer removes a peer. Its copies no longer count towards a majority. mu is held.
func (t *term) removePeer(r *replicator) {
	t.peers = slices.DeleteFunc(t.peers, func(o *replicator) bool { return o == r })
	for _, f := range t.flows {
		f.copies = slices.DeleteFunc(f.copies, func(c replica) bool { return c.to == r })
		if f.eagerPeer == r {
			t.clearEagerPeer(f)
		}
	}
}
