package raftnode

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/gossip"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// stopTimeout is how long a stopping node waits for a disk that hangs, or for another node to
// take over.
const stopTimeout = 5 * time.Second

// logCache is how many recent entries stay in memory for followers. Under load an entry is 50
// KB, and a healthy follower is a handful of entries behind.
const logCache = 64

// Node is one member of a Raft cluster. Open, then Run.
type Node struct {
	config Config
	self   Peer
	log    hclog.Logger

	dir       *dataDir
	health    *diskHealth
	logs      *guardedLog
	stable    *guardedStable
	snapshots *raft.FileSnapshotStore
	hasState  bool
	stopping  chan struct{} // closed when the stores are to give up

	replica   *replica
	proposer  *proposer
	verifier  *verifier
	contacts  *contacts
	addresses addressBook
	removed   atomic.Bool // the leader says that this node is not a member
	prober    *prober
	stream    *transport.Stream
	wire      *transport.Wire // Raft's messages, once it runs
	transfers sync.WaitGroup
	following leaderWatches
	profiles  *profiles
	catchUp   *catchUp
	term      atomic.Pointer[term] // nil: it does not lead
	raft      atomic.Pointer[raft.Raft]
	gossip    atomic.Pointer[gossip.Gossip] // nil: there is none
	metrics   *metrics

	fitness  fitness
	compared chan struct{} // closed once the other nodes were asked which cluster they belong to
	changing chan struct{} // holds one token while neither the members nor the leader are being changed

	mu        sync.Mutex
	clusterID ClusterID
	claimed   ClusterID // a cluster in the making that this empty node agreed to join
	claimedAt time.Time
	invited   ClusterID // a cluster that has this empty node among its members
	boot      string    // what the node is doing until Raft runs
}

// Open opens the node's identity and stores. It makes no connections.
func Open(config Config, machine Machine) (*Node, error) {
	if err := config.validate(); err != nil {
		return nil, configError("open node %q: %w", config.Name, err)
	}
	n := &Node{config: config, log: config.Logger, stopping: make(chan struct{}), compared: make(chan struct{}), changing: make(chan struct{}, 1)}
	n.changing <- struct{}{}
	n.fitness.ended = make(chan struct{})
	if err := n.openStores(); err != nil {
		return nil, errors.Join(fmt.Errorf("open node %q: %w", config.Name, err), n.closeStores())
	}
	n.metrics = newMetrics(config.Registerer)
	n.logs.metrics, n.stable.metrics = n.metrics, n.metrics
	n.contacts = &contacts{}
	n.profiles, n.catchUp = newProfiles(config.Profile, n.log), newCatchUp(config.Profile)
	n.stream = n.newStream()
	n.replica = &replica{
		machine: machine, observe: config.ApplyObserver, log: n.log, metrics: n.metrics, unreadable: config.Unreadable,
		persist: persistOptions{filepath.Join(config.DataDir, snapshotDir), config.SnapshotRate, n.stopping},
		newest:  &newestSnapshot{store: n.snapshots},
	}
	n.proposer = newProposer(config.ProposeTimeout, n.metrics)
	n.verifier = newVerifier(n)
	n.prober = &prober{node: n}
	n.logs.leadership = n
	if config.Registerer != nil {
		n.metrics.registerGauges(n)
	}
	return n, nil
}

func (n *Node) openStores() (err error) {
	c := &n.config
	if n.dir, err = openDataDir(c.DataDir); err != nil {
		return err
	}
	n.health = &diskHealth{}
	n.logs = &guardedLog{
		open: c.openLog, monotonic: c.LogStore == WAL, deadline: c.StoreDeadline,
		health: n.health, log: n.log.Named("store"), closing: n.stopping,
	}
	if err := CheckStore(c.DataDir, c.LogStore); err != nil {
		return err
	}
	if n.logs.store, err = c.openLog(); err != nil {
		return err
	}
	n.stable = &guardedStable{
		open: c.openStable, settle: n.logs.awaitAbandonedWrites, deadline: c.StoreDeadline,
		health: n.health, log: n.log.Named("store"), closing: n.stopping, probing: make(chan struct{}, 1),
	}
	n.stable.probing <- struct{}{}
	if n.stable.store, err = c.openStable(); err != nil {
		return err
	}
	if n.snapshots, err = openSnapshots(c.DataDir, n.log.Named("snapshots")); err != nil {
		return err
	}
	stable := filepath.Join(c.DataDir, stableFile)
	known, err := readFloor(n.stable.store, stable)
	if err != nil {
		return err
	}
	last, snapshot, err := checkLog(c.logPath(), n.logs.store, n.snapshots, known)
	if err != nil {
		return err
	}
	if n.hasState = last > 0 || snapshot > 0; n.hasState {
		if err := checkTerm(n.stable.store, stable); err != nil {
			return err
		}
	}
	if n.fitness.why, err = n.dir.readUnfit(); err != nil {
		return err
	}
	n.logs.floor = &minLastIndex{stable: n.stable, index: known}
	n.logs.floor.raiseTo(last)
	return n.resolveIDs()
}

// resolveIDs determines the ids of this node and its cluster.
func (n *Node) resolveIDs() error {
	id, err := n.dir.nodeID(n.hasState)
	if err != nil {
		return err
	}
	n.self = Peer{ID: id, Name: n.config.Name, Address: n.config.Advertise}
	if n.clusterID, err = n.dir.clusterID(); err != nil || n.clusterID != "" || !n.hasState {
		return err
	}
	// A crash right after bootstrap wrote the first entry: nobody can know of
	// that cluster yet, so its id can still be chosen.
	if last, err := n.logs.LastIndex(); err != nil || last > 1 {
		return errors.Join(err, fmt.Errorf("%s is missing, but the directory has a node's data: copy the file from another node of the cluster",
			filepath.Join(n.config.DataDir, clusterIDFile)))
	}
	n.clusterID = ClusterID(uuid.NewString())
	return n.dir.setClusterID(n.clusterID)
}

func (n *Node) closeStores() error {
	var errs []error
	last := func() {}
	if n.logs != nil {
		last = n.logs.noteFloor()
		errs = append(errs, n.logs.close())
	}
	if n.stable != nil && n.stable.store != nil {
		errs = append(errs, n.stable.close(last))
	}
	if n.dir != nil {
		errs = append(errs, n.dir.close())
	}
	return errors.Join(errs...)
}

// Close releases a node that was not run. Run closes the node itself.
func (n *Node) Close() error {
	n.beginStop()
	return n.closeStores()
}

func (n *Node) beginStop() {
	n.mu.Lock()
	defer n.mu.Unlock()
	select {
	case <-n.stopping:
	default:
		close(n.stopping)
	}
}

// ID is this node's identity.
func (n *Node) ID() NodeID { return n.self.ID }

// Name is this node's name.
func (n *Node) Name() string { return n.self.Name }

// ClusterID is empty until the node belongs to a cluster.
func (n *Node) ClusterID() ClusterID { return n.currentClusterID() }

func (n *Node) currentClusterID() ClusterID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.clusterID
}

func (n *Node) isLeading() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader
}

func (n *Node) askOthers() { n.prober.startRound() }

func (n *Node) othersWrite() bool { return n.prober.hasConfirmation(time.Second) }
