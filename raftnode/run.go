package raftnode

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// Run makes or joins the cluster and then takes part in it until ctx ends. For each term that
// this node wins, it calls lead, after everything that earlier leaders committed has been
// applied here. The term's context ends the moment leadership is lost; the next term begins
// only when lead has returned. If lead returns earlier, the node transfers leadership. If no
// other node takes over, Run calls lead again for the same term.
//
// The Membership service must be served while Run is running, because other nodes call it.
//
// When ctx ends, a leader first transfers leadership; then Raft stops and the stores are
// closed. A node runs once.
func (n *Node) Run(ctx context.Context, lead func(term context.Context) error) (err error) {
	defer dial.OwnLookups()()
	work, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer func() { err = errors.Join(err, n.store.Close()) }()
	var parts sync.WaitGroup
	defer func() { parts.Wait(); n.prober.rounds.Wait(); n.transfers.Wait() }()
	defer n.beginStop()
	defer stop()
	defer n.stream.Close()
	parts.Go(n.stream.Run)
	if n.config.GossipKeyFile != "" {
		switch g, err := n.startGossip(ctx); {
		case err == nil:
			defer g.Stop()
			parts.Go(func() { g.Run(work) })
		case isUnresolved(err):
			n.log.Warn("running without gossip until this node's name resolves", "error", err)
			parts.Go(func() { n.gossipOnceResolved(work) })
		case n.config.GossipOptional:
			n.log.Warn(withoutGossip, "error", err)
		default:
			return err
		}
	}

	if err := n.bootstrapOrJoin(ctx); ctx.Err() != nil {
		return nil
	} else if err != nil {
		return fmt.Errorf("start node %s: %w", n.self, err)
	}
	return n.runRaft(ctx, work, &parts, newTerms(n, n.whileFit(lead)))
}

// runRaft runs Raft until ctx ends. Its helpers run until work ends.
func (n *Node) runRaft(ctx, work context.Context, parts *sync.WaitGroup, terms *terms) error {
	r, err := n.startRaft()
	if err != nil {
		return fmt.Errorf("start node %s: %w", n.self, err)
	}
	n.log.Info("node is running", "node", n.self, "id", n.self.ID, "cluster", n.currentClusterID(), "store", n.config.LogStore)

	foreign := make(chan error, 1)
	for _, part := range []func(){
		func() { n.deliverCalls(work, r) },
		func() { n.deliverHeartbeats(work) },
		func() { terms.watchLeadership(work, n.leadership) },
		func() { terms.serveTerms(work) },
		func() { n.proposer.commitProposals(work, r) },
		func() { n.verifier.serveRounds(work, r) },
		func() { n.announceUntilVoter(work) },
		func() { n.findMembers(work) },
		func() { n.saveAddresses(work) },
		func() { n.watchForRemoval(work) },
		func() { n.followLeaders(work, r) },
		func() { n.hastenFirstElection(work, r) },
		func() { n.replaceDeadLeaders(work, r) },
		func() { n.checkLeaders(work) },
		func() { n.fetchCatchUpTargets(work) },
		func() { n.snapshotWhenDue(work, r) },
		func() { n.compareClusters(work, foreign) },
	} {
		parts.Go(part)
	}
	select {
	case <-ctx.Done():
	case err = <-foreign:
	}
	n.handOverOnStop(r)
	return errors.Join(err, n.stopRaft(r))
}

func (n *Node) startRaft() (r *raft.Raft, err error) {
	defer n.recoverUnreadable(&err)
	cache, err := raft.NewLogCache(logCache, n.store.Log())
	if err != nil {
		return nil, err
	}
	n.wire = n.newWire()
	snapshots := &watchedSnapshots{SnapshotStore: n.store.Snapshots}
	r, err = raft.NewRaft(n.raftConfig(n.leadership), n.replica, cachedLog{cache, n}, n.store.Stable(), snapshots, n.wire)
	if err != nil {
		if n.replica.refused == nil && snapshots.tried.Load() && n.Applied() == 0 {
			// Raft tried the snapshots and could restore none
			err = storage.ExplainStore("read snapshots in", n.store.SnapshotPath(), err)
		}
		return nil, cmp.Or(n.replica.refused, err)
	}
	// The node may catch up before the leader answers its first request for a vote, and must not be
	// ready meanwhile. announceUntilVoter clears this report.
	n.setBootReport("joining cluster " + string(n.currentClusterID()))
	n.lastChange.CompareAndSwap(nil, &configChange{index: r.LastIndex()})
	r.RegisterObserver(raft.NewObserver(nil, false, n.endTermOnStateChange))
	n.raft.Store(r)
	return r, nil
}

// watchedSnapshots records whether Raft has tried to open a snapshot. Raft has no error value for
// a start that failed because it could read none.
type watchedSnapshots struct {
	raft.SnapshotStore
	tried atomic.Bool
}

// Open implements raft.SnapshotStore.
func (s *watchedSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	s.tried.Store(true)
	return s.SnapshotStore.Open(id)
}

// recoverUnreadable turns Raft's panic about an entry that it cannot read into an error. It
// passes on the machine's own panics.
func (n *Node) recoverUnreadable(err *error) {
	p := recover()
	if p == nil {
		return
	}
	unreadable, ok := p.(error)
	if _, bug := p.(runtime.Error); !ok || bug {
		panic(p)
	}
	*err = storage.ExplainStore("read", n.store.LogPath(), unreadable)
}

func (n *Node) raftConfig(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	p := n.config.Profile
	c.HeartbeatTimeout = p.Heartbeat
	c.ElectionTimeout = p.Election
	c.LeaderLeaseTimeout = p.Lease
	c.CommitTimeout = 100 * time.Millisecond
	if p == Default { // otherwise these checks and the heartbeats would cost an idle leader over 2% of a core
		c.CommitTimeout *= 2
	}
	c.LocalID = raft.ServerID(n.self.ID)
	c.NotifyCh = notify
	c.Logger = newRaftLogger(n.log.Named("raft"))
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	// Snapshots are taken by snapshotWhenDue.
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = n.config.TrailingLogs
	return c
}

// awaitFuture waits for a future, which has no deadline of its own.
func (n *Node) awaitFuture(ctx context.Context, timeout time.Duration, f raft.Future) error {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("no answer from Raft within %v", timeout))
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- f.Error() }()
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (n *Node) stopRaft(r *raft.Raft) error {
	n.beginStop()
	stopped := r.Shutdown()
	_ = n.stream.Close() // ends calls that still wait for an answer
	err := n.awaitFuture(context.Background(), stopTimeout, stopped)
	if err != nil {
		err = fmt.Errorf("stop raft: %w", err)
	}
	return err
}
