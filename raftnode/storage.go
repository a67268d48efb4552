package raftnode

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// Faults makes a node's disk hang (Stall, Resume) or fail (Fail), for tests.
type Faults = storage.Faults

// ResetHint is the advice for a node whose data cannot be used.
const ResetHint = storage.ResetHint

// CheckStore refuses to begin a new log in a data directory that has a log in the other kind of
// store.
func CheckStore(dir, store string) error { return storage.CheckStore(dir, store) }

// CheckReset refuses a directory in which Reset would move files that no node made. others are the
// layouts of further directories, by name.
func CheckReset(dir string, others map[string]owndir.Layout) error {
	return storage.CheckReset(dir, others)
}

// Reset moves a stopped node's identity and Raft data, and the files named by others, into a new
// directory inside its data directory, and returns that directory. The node then starts as a new
// one. The caller makes sure that other nodes have the data.
func Reset(dir string, now time.Time, others ...string) (kept string, err error) {
	return storage.Reset(dir, now, others...)
}

// StoredClusterID returns the cluster that a stopped node belongs to, or "" if that cannot be read.
func StoredClusterID(dir string) ClusterID { return storage.StoredClusterID(dir) }

// StoredNodeID returns the id of a stopped node, or "" if that cannot be read.
func StoredNodeID(dir string) NodeID { return storage.StoredNodeID(dir) }

// StoredAddresses returns the other members' addresses as a stopped node last knew them, even if its
// log is damaged. The result is empty if they cannot be read.
func StoredAddresses(dir string) []string {
	return slices.DeleteFunc(storage.StoredAddresses(dir), func(a string) bool { return checkHostPort(a) != nil })
}

// openStore opens the data directory and takes the node's identity from it.
func (n *Node) openStore() (err error) {
	c := &n.config
	n.store, err = storage.Open(storage.Config{
		DataDir: c.DataDir, LogStore: c.LogStore, Deadline: c.StoreDeadline, Logger: n.log,
		Leadership: storeLeadership{n}, Stopping: n.stopping, Faults: c.Faults, WALSegment: cmp.Or(c.walSegment, simulated.WALSegment),
	})
	if err != nil {
		return err
	}
	n.self = Peer{ID: n.store.NodeID, Name: c.Name, Address: c.Advertise}
	n.clusterID = n.store.ClusterID
	n.hasState = n.store.HasState
	n.stateHealth.why = n.store.Unfit
	return nil
}

// storeLeadership implements storage.Leadership without adding its methods to Node's API.
type storeLeadership struct{ n *Node }

func (l storeLeadership) IsLeading() bool  { return l.n.isLeading() }
func (l storeLeadership) ProbeOtherDisks() { l.n.prober.startRound() }
func (l storeLeadership) HasOtherWorkingDisk() bool {
	const pauseBetweenRounds = 200 * time.Millisecond
	return l.n.prober.hasConfirmation(timelimit.DiskProbe.At(l.n.roundTrip) + pauseBetweenRounds)
}

func (l storeLeadership) StepDown() {
	l.n.log.Warn("stepping down: the disk has not stored a change of the members in time, and another voter's disk works")
	l.n.wire.StepDown()
}
