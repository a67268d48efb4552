//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode"
)

// settings describe a cluster and its load. They do not change during a history.
type settings struct {
	isCluster       bool // the level: servers, workers and clients, or else raftnode alone
	nodes           int
	profile         raftnode.Profile
	store           string
	snapshotEntries uint64
	trailingLogs    uint64
	latency         time.Duration // of the network, one way
	retransmit      time.Duration // see network
	diskLatency     time.Duration
	loadPause       time.Duration // average time between two commands or jobs

	// Level raft
	snapshotBytes int
	snapshotTakes time.Duration // to write one
	largeShare    float64       // of the commands
	timerDrift    float64       // by which share a node's timeouts may differ from the profile's

	// Level cluster
	hasZones     bool
	stableAfter  time.Duration
	maxQueued    int
	fileShare    float64       // of the jobs, which have an upload
	storageLimit int64         // of the client's stored files, in bytes; 0: the default
	sweepEvery   time.Duration // 0: the default
}

// level is what runs on the nodes' machines, with its load and its checks.
type level interface {
	// openNode may wait for the disk, so the director must not call it.
	openNode(p *process) (node *raftnode.Node, run func(context.Context) error, err error)
	startLoad()
	// proposeProbe proposes a command at a node, and calls onCommit if the command is committed.
	proposeProbe(p *process, onCommit func())
	// demandService begins what a user wants from a cluster of which only some nodes are sound.
	demandService(sound []*machine) (isServed func() bool)
	// prepareOperation returns the call with which an operator would do something to a node.
	prepareOperation(op operation, m *machine, force bool) func(context.Context) error
	// verifyEnd checks the promises that can only be checked after all faults.
	verifyEnd()
}

// operation is an operator's command.
type operation string

const (
	transferTo operation = "transfer"
	demote     operation = "demote"
	promote    operation = "promote"
	remove     operation = "remove"
)

// world is one history or scenario. Its own fields belong to the director.
type world struct {
	settings
	*director
	*record
	dir   string
	noise *dice // for choices that depend on the order in which goroutines run
	net   *network
	level level
	ca    *mtls.Authority

	machines []*machine
	outside  []*host // of workers and clients
	isIdle   bool    // the load pauses

	mayAlterMembers bool // some faults of this history change the members
	mayBeLate       bool // see the flag -late
	isLate          bool

	longestTTL time.Duration // of the lease times that faults have set

	faults         []*activeFault
	leaders        map[uint64]string // the winner of each term
	proposed       []raft.Server     // the last configuration that a leader has begun to store
	votesAtStake   int               // demotions and removals that have not been answered yet
	voters         []raftnode.Member // see noteMembers
	membersChanged time.Time         // or a node has lost its data
	onMessage      func(m *machine, message string)
}

func newWorld(s settings, seed uint64, dir string) *world {
	w := &world{settings: s, director: newDirector(), record: newRecord(), dir: dir, noise: newDice(^seed), leaders: map[uint64]string{}}
	w.net = &network{dice: w.noise.fork(), latency: s.latency, retransmit: s.retransmit, hosts: map[string]*host{}}
	w.onMessage = func(*machine, string) {}
	// raft-wal still serves deleted entries from its current segment, so only small segments make snapshots needed.
	simulated.HasFakeClock, simulated.TrailingLogs, simulated.WALSegment = true, s.trailingLogs, 2<<10
	w.ca = newQuickAuthority(dir)
	name := "raft"
	if s.isCluster {
		name, w.level = "cluster", newClusterLevel(w)
	} else {
		w.level = newRaftLevel(w)
	}
	w.say("level %s, %d nodes, profile %s, store %s, %d trailing entries", name, s.nodes, s.profile.Name, s.store, s.trailingLogs)
	return w
}

// beats returns a multiple of the heartbeat timeout.
func (s settings) beats(n float64) time.Duration {
	return time.Duration(n * float64(s.profile.Heartbeat))
}

// startCluster starts the first nodes and the load.
func (w *world) startCluster() {
	for range w.nodes {
		w.addMachine()
	}
	w.startAll()
	w.awaitAllReady()
	w.level.startLoad()
}

func (w *world) startAll() {
	for _, m := range w.machines {
		m.start()
	}
}

// running returns the machines whose nodes are open.
func (w *world) running() []*machine {
	return slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m.node() == nil })
}

// claimants returns the machines whose nodes believe that they lead.
func (w *world) claimants() []*machine {
	return slices.DeleteFunc(w.running(), func(m *machine) bool { return !m.node().Status().Leads })
}

// leader returns the leader with the highest term, or nil.
func (w *world) leader() (leader *machine) {
	var term uint64
	for _, m := range w.running() {
		if s := m.node().Status(); s.State == "leader" && s.Term > term {
			leader, term = m, s.Term
		}
	}
	return leader
}

// hostsExcept returns the hosts of the other nodes and, if asked, of the workers and clients.
func (w *world) hostsExcept(m *machine, withOutside bool) (all []*host) {
	for _, other := range w.machines {
		if other != m {
			all = append(all, other.host)
		}
	}
	if withOutside {
		all = append(all, w.outside...)
	}
	return all
}

// await lets the cluster run until whyNot returns "". If that takes too long, the history ends.
func (w *world) await(problem string, limit time.Duration, whyNot func() string) {
	for begun := time.Now(); ; w.sleep(w.beats(0.5)) {
		why := whyNot()
		if why == "" {
			return
		}
		if time.Since(begun) > limit {
			w.abort(problem, "after %v: %s; %s", limit, why, w.describeNodes())
		}
	}
}

func (w *world) describeNodes() string {
	var all []string
	for _, m := range w.running() {
		s := m.node().Status()
		all = append(all, fmt.Sprintf("%s{%s term=%d leader=%s last=%d applied=%d members=%s %.70q}",
			m.name, s.State, s.Term, s.Leader.Name, s.LastIndex, s.Applied, describeMembers(s.Members), s.Why))
	}
	return strings.Join(all, " ")
}

// describeMembers lists the members' names, with those of non-voters in parentheses.
func describeMembers(members []raftnode.Member) string {
	var names []string
	for _, member := range members {
		if member.Voter {
			names = append(names, member.Name)
		} else {
			names = append(names, "("+member.Name+")")
		}
	}
	return strings.Join(names, ",")
}
