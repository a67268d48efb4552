package raftnode

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/raftnode/internal/gossip"
	"github.com/weirbuild/weir/raftnode/internal/storage"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// stopTimeout is how long a stopping node waits for a disk that hangs.
const stopTimeout = 5 * time.Second

// logCache is how many recent log entries stay in memory for followers. Under load an entry has
// about 50 KB, and a healthy follower is only a few entries behind.
const logCache = 64

// Node is one member of a Raft cluster. Call Open, then Run.
type Node struct {
	config    Config
	self      Peer
	roundTrip timelimit.RoundTrip
	log       hclog.Logger

	store    *storage.Store
	hasState bool
	stopping chan struct{} // closed when the stores must stop retrying

	replica   *replica
	proposer  *proposer
	verifier  *verifier
	contacts  *contacts
	addresses addressBook
	removed   atomic.Bool // the leader says that this node is not a member
	prober    *prober
	stream    *transport.Stream
	wire      *transport.Wire // carries Raft's messages; set when Raft starts
	transfers sync.WaitGroup
	following leaderWatches
	profiles  *profiles
	catchUp   *catchUp
	term      atomic.Pointer[term] // the term that this node leads; nil: it is not the leader
	raft      atomic.Pointer[raft.Raft]
	gossip    atomic.Pointer[gossip.Gossip] // nil: gossip is not running
	metrics   *metrics

	leaderCheck  atomic.Pointer[leaderCheck] // nil: this node follows no leader
	mayBeCutOff  atomic.Bool                 // the last leader did not serve this node, which has not shown that it could lead
	deadLeader   atomic.Pointer[deadLeader]  // the last leader that seemed dead; nil: none
	resignation  atomic.Pointer[resignation] // the last time that this node stepped down; nil: never
	lastCampaign atomic.Uint64               // the last term in which this node asked for votes

	reloading  sync.Mutex                   // held while Raft's ReloadableConfig is read and replaced
	lastChange atomic.Pointer[configChange] // no later entry of the log changes the members
	leadership chan bool                    // receives true when this node has won a term, and false when it has lost it
	// snapshotting is held while a snapshot is taken or installed. If Raft finished taking one after
	// it had installed a newer one, it would go back to the older one's index.
	snapshotting syncs.WaitMutex

	delivering  syncs.WaitMutex // held while a call is examined and passed to Raft
	competitors competingCandidates

	stateHealth stateHealth
	compared    chan struct{} // closed once the other nodes were asked which cluster they belong to
	changing    chan struct{} // holds one token while neither the members nor the leader are being changed

	mu              sync.Mutex
	clusterID       ClusterID
	promisedCluster ClusterID // a cluster being created that this node, which has no data yet, agreed to join
	promisedAt      time.Time
	invited         ClusterID // a cluster that lists this node as a member although the node has no data yet
	boot            string    // what the node is doing until Raft runs
	unready         string    // why the node is not ready, for a reason outside Raft; empty: no such reason
}

// Open opens the node's identity and stores. It makes no connections.
func Open(config Config, machine Machine) (*Node, error) {
	if err := config.validateAndSetDefaults(); err != nil {
		return nil, configError("open node %q: %w", config.Name, err)
	}
	n := &Node{
		config:   config,
		log:      config.Logger,
		stopping: make(chan struct{}),
		compared: make(chan struct{}),
		changing: make(chan struct{}, 1),
	}
	n.roundTrip = timelimit.ForHeartbeat(config.Profile.Heartbeat)
	n.changing <- struct{}{}
	n.leadership = make(chan bool, 16)
	n.stateHealth.ended = make(chan struct{})
	if err := n.openStore(); err != nil {
		return nil, fmt.Errorf("open node %q: %w", config.Name, err)
	}
	n.metrics = newMetrics(config.Registerer)
	n.contacts = &contacts{}
	n.profiles = newProfiles(config.Profile, n.log)
	n.catchUp = newCatchUp(config.Profile)
	n.stream = n.newStream()
	n.replica = n.newReplica(machine)
	n.proposer = newProposer(config.ProposeTimeout, n.metrics)
	n.verifier = newVerifier(n)
	n.prober = &prober{node: n}
	if config.Registerer != nil {
		n.store.RegisterMetrics(config.Registerer)
		n.metrics.registerGauges(n)
	}
	return n, nil
}

// Close releases a node that was not run. Run closes the node itself.
func (n *Node) Close() error {
	n.beginStop()
	return n.store.Close()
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

// currentTerm returns Raft's term, and whether this node leads it and has not stepped down. Before Raft
// runs, the term is 0.
func (n *Node) currentTerm() (term uint64, leads bool) {
	r := n.raft.Load()
	if r == nil {
		return 0, false
	}
	term = r.CurrentTerm()
	return term, r.State() == raft.Leader && !n.hasGivenWayIn(term)
}

func (n *Node) isLeading() bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Leader
}
