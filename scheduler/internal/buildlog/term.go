package buildlog

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// term is one of this node's terms as the leader. It tracks the incoming logs and how much of them
// each peer has. The next leader rebuilds this from the workers' offers.
type term struct {
	*Service
	ctx   context.Context
	began int64 // the state's time at the term's start; older leases may have bytes on other nodes
	since time.Time

	streams   sync.WaitGroup // goroutines that receive from workers
	wakeSync  chan struct{}
	wakePlace chan struct{}

	mu       sync.Mutex
	over     bool
	flows    map[store.Key]*flow
	peers    []*replicator // the nodes that get copies
	quorum   int
	unsynced []unsynced // whole logs that wait for a sync
	unplaced []*flow    // logs from earlier terms, for which placeLoop must ask the other nodes
	recent   int        // total size of the packed pieces cached in all flows

	layout         layout
	needsOtherZone bool                          // a log is complete only once a peer in another zone has it
	failedAt       map[raftnode.NodeID]time.Time // when peers were last seen failing
}

// Lead does the leader's part until the term ends: it receives logs from workers, copies them
// to other nodes, completes them, and looks after the copies of complete logs.
func (s *Service) Lead(ctx context.Context) error {
	s.dropForeignLogs(true)
	leadership := ctx
	g, ctx := errgroup.WithContext(leadership)
	t := &term{
		Service: s, ctx: ctx, since: time.Now(),
		wakeSync: make(chan struct{}, 1), wakePlace: make(chan struct{}, 1),
		flows: make(map[store.Key]*flow), failedAt: map[raftnode.NodeID]time.Time{},
	}
	s.Store.View(func(st *fsm.State) { t.began = st.Now() })
	t.layout = s.readLayout()
	t.quorum = t.layout.quorum
	t.needsOtherZone = t.layout.zones.NeedsTwo()
	g.Go(func() error { return t.runReplicators(ctx) })
	g.Go(func() error { return t.syncLoop(ctx) })
	g.Go(func() error { return t.placeLoop(ctx) })
	g.Go(func() error { return t.repairLoop(ctx) })
	g.Go(func() error { return t.yieldLoop(ctx) })
	g.Go(func() error { return t.completeUnseenLoop(ctx) })
	s.setTerm(t)
	err := g.Wait()
	s.setTerm(nil)
	t.mu.Lock()
	t.over = true
	t.mu.Unlock()
	t.streams.Wait()
	if leadership.Err() != nil {
		return nil
	}
	return err
}

// startGoroutine starts a goroutine that the term waits for. It returns false if the term is over.
func (t *term) startGoroutine(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.over {
		return false
	}
	t.streams.Go(f)
	return true
}

// flow is the leader's state for one log that is not complete yet. term.mu guards its fields except
// key, lease, limit and the channels.
type flow struct {
	key   store.Key
	lease uint64

	holder    *pb.Holder // the worker that may complete the log; nil until it offers the log
	ship      *shipment  // the worker's stream; nil: not connected
	gapped    bool       // a resend was requested and has not arrived
	end       int64      // bytes stored on this node
	final     *endMarker // the worker's end marker
	stage     stage
	copies    []replica     // one for each peer
	eagerPeer *replicator   // the only peer that gets new bytes at once; nil: all peers do
	upTo      int64         // the other peers get the log up to this offset
	paced     time.Time     // when upTo was last moved
	recent    recent        // the log's latest pieces, cached in memory
	marks     logtime.Marks // when the log's parts were written
	again     bool          // the log has been restarted once, and will not be again

	limit        atomic.Int64  // the log's size limit; 0: not looked up yet
	placed       chan struct{} // closed once no other node can have more of the log than this node
	recopyResult chan error    // gets the result of recopying a complete log; nil for a worker's log
}

// endMarker is the size and digest that a whole log must match.
type endMarker struct {
	bytes  int64
	digest store.Digest
	loss   pb.LogLoss
	at     time.Time
}

// stage is a log's progress towards completion on the leader.
type stage uint8

const (
	growing  stage = iota // some bytes are still missing here
	whole                 // all bytes are here and match the digest
	durable               // all bytes are on this node's disk
	proposed              // a majority has it on disk, and its completion is proposed
	closed                // completed or abandoned
)

func (f *flow) replicaFor(r *replicator) *replica {
	for i := range f.copies {
		if f.copies[i].to == r {
			return &f.copies[i]
		}
	}
	return nil
}

// holderIDs returns the nodes that have all of the log on disk.
func (f *flow) holderIDs(self raftnode.NodeID) []string {
	ids := []string{string(self)}
	for i := range f.copies {
		if f.copies[i].state == replicaStored {
			ids = append(ids, string(f.copies[i].to.id))
		}
	}
	return ids
}

var closedChannel = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// openFlow returns the flow of a log, and creates it if there is none. mu is held. fresh means that
// the lease was granted in this term, so no other node has any of the log. end is the log's size on
// this node. It may be slightly out of date, which only makes the worker repeat some bytes.
func (t *term) openFlow(key store.Key, lease uint64, fresh bool, end int64) *flow {
	if f := t.flows[key]; f != nil {
		return f
	}
	f := &flow{key: key, lease: lease, end: end, placed: closedChannel}
	// Ask the layout, not t.peers: that list is still empty in the first moments of a term.
	if !fresh && len(t.layout.others) > 0 {
		f.placed = make(chan struct{})
		t.unplaced = append(t.unplaced, f)
		syncs.Wake(t.wakePlace)
	}
	f.copies = make([]replica, len(t.peers))
	for i, r := range t.peers {
		f.copies[i] = replica{to: r, state: replicaUnprobed}
		if fresh {
			f.copies[i].resumeAt(0)
		}
	}
	t.flows[key] = f
	t.selectEagerPeer(f)
	t.queueForPeers(f)
	return f
}

// closeFlow removes a flow from the term. A second call does nothing, since an answer may still
// arrive for a recopy that was abandoned. mu is held. closeFlow never blocks, because the commit
// goroutine calls it too.
func (t *term) closeFlow(f *flow, err error) {
	if f.stage == closed {
		return
	}
	f.stage = closed
	t.forgetRecent(f)
	if t.flows[f.key] == f {
		delete(t.flows, f.key)
	}
	if f.ship != nil {
		delete(f.ship.flows, f.lease)
	}
	if f.recopyResult != nil {
		f.recopyResult <- err
	}
}

// restartFlow rewinds a log to end, because this node has lost the later bytes. mu is held. The
// worker may resend different bytes if its machine crashed meanwhile. The peers do not check
// digests themselves, so they must drop their copies and start over.
func (t *term) restartFlow(f *flow, end int64) {
	// Without an eager peer, all peers get new bytes at once.
	f.stage = growing
	f.final = nil
	f.end = end
	f.eagerPeer = nil
	t.forgetRecent(f)
	for i := range f.copies {
		f.copies[i].restartCopy()
	}
}

// selectEagerPeer selects one peer to get a new log's bytes at once, if one peer is enough for a
// majority. The other peer trails: it gets the new bytes once a second, which costs little and
// still lets it take over as the leader. It gets nothing of a log that ends within that second. The
// eager peer alternates by job id. mu is held.
func (t *term) selectEagerPeer(f *flow) {
	if t.quorum != 2 || len(f.copies) < 2 {
		return
	}
	for i := range f.copies {
		if c := &f.copies[i]; !c.isEmpty() || !c.to.down.IsZero() {
			return
		}
	}
	for i := range uint64(len(f.copies)) {
		peer := f.copies[(f.key.Job+i)%uint64(len(f.copies))].to
		ids := []raftnode.NodeID{peer.id}
		if t.isMajority(ids) && !t.lacksOtherZone(ids) {
			f.eagerPeer = peer
			f.paced = time.Now()
			return
		}
	}
}

// feedTrailingPeers sends a log's new bytes to the trailing peers, once per trailInterval. If the
// eager peer has not confirmed the log soon after its end, all peers get the whole log. mu is held.
func (t *term) feedTrailingPeers(f *flow) {
	switch {
	case f.eagerPeer == nil:
	case f.final != nil && time.Since(f.final.at) > memberCheckInterval:
		t.clearEagerPeer(f)
	case f.final == nil && time.Since(f.paced) > trailInterval:
		f.upTo = f.end
		f.paced = time.Now()
		t.queueForPeers(f)
	}
}

// clearEagerPeer makes all peers get the log's new bytes at once. mu is held.
func (t *term) clearEagerPeer(f *flow) {
	f.eagerPeer = nil
	t.queueForPeers(f)
}

// queueForPeers queues the flow at every peer that lacks a part of it. mu is held.
func (t *term) queueForPeers(f *flow) {
	for i := range f.copies {
		c := &f.copies[i]
		if !c.queued && c.to.down.IsZero() && f.hasDataFor(c) {
			c.queued = true
			c.to.push(f)
		}
	}
}

// hasDataFor reports whether the peer has to be sent something.
func (f *flow) hasDataFor(c *replica) bool {
	trails := f.eagerPeer != nil && f.eagerPeer != c.to
	switch {
	case c.state == replicaStored || c.hasFailed():
		return false
	case c.mustDrop:
		return true
	case !c.isOffsetKnown():
		return c.state == replicaUnprobed && (f.end > 0 || f.stage >= whole)
	case trails && c.sent >= f.upTo:
		// A trailing peer that already has a part of the log gets the rest when the log is whole.
		return f.stage >= whole && c.sent > 0 && c.state == replicaSending
	}
	return c.sent < f.end || (f.stage >= whole && c.state == replicaSending)
}
