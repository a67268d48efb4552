package raftnode

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// replica adapts a Machine to Raft's FSM interface.
type replica struct {
	machine Machine
	observe func(uint64, []any)
	persist persistOptions
	newest  *newestSnapshot
	log     hclog.Logger
	metrics *metrics

	unreadable func(error) // see Config; may be nil

	applied  atomic.Uint64 // index of the last entry that the machine has seen
	bytes    atomic.Uint64 // total size of all entries since the cluster began; the same on every node
	commands [][]byte      // buffer that is reused between entries; only Raft's own goroutine applies entries
	refused  error         // why the machine refused the last snapshot; kept because Raft's error at startup omits the reason

	mu sync.RWMutex // guards the machine's state
}

var (
	_ raft.FSM                = (*replica)(nil)
	_ raft.ConfigurationStore = (*replica)(nil)
)

// newReplica returns the replica of a node whose store is open.
func (n *Node) newReplica(machine Machine) *replica {
	return &replica{
		machine: machine, observe: n.config.ApplyObserver, log: n.log, metrics: n.metrics, unreadable: n.config.Unreadable,
		persist: persistOptions{n.store.SnapshotPath(), n.config.SnapshotRate, n.stopping},
		newest:  &newestSnapshot{store: n.store.Snapshots},
	}
}

// View calls f while no command is being applied. f sees this node's state, which may be old on
// a follower or a former leader.
func (n *Node) View(f func()) {
	n.replica.mu.RLock()
	defer n.replica.mu.RUnlock()
	f()
}

// Applied returns the index of the last log entry that the machine has applied. Inside a call of
// View, the index matches the state that View shows.
func (n *Node) Applied() uint64 { return n.replica.applied.Load() }

// Apply executes one entry. It panics if it cannot: without the entry, this node's state would
// differ from the others'.
func (r *replica) Apply(l *raft.Log) any {
	commands, err := decodeEntry(l.Data, r.commands[:0])
	if err != nil {
		if r.unreadable != nil {
			r.unreadable(fmt.Errorf("entry %d of the log: %w", l.Index, err))
		}
		panic(fmt.Sprintf("raftnode: entry %d: %v", l.Index, err))
	}
	var results []any
	if len(commands) > 0 {
		r.mu.Lock()
		results = r.machine.Apply(l.Index, commands)
		r.mu.Unlock()
	}
	if len(results) != len(commands) {
		panic(fmt.Sprintf("raftnode: the machine returned %d results for the %d commands of entry %d", len(results), len(commands), l.Index))
	}
	clear(commands)
	r.commands = commands
	r.bytes.Add(uint64(len(l.Data)))
	r.applied.Store(l.Index)
	r.observe(l.Index, results)
	return results
}

// StoreConfiguration makes configuration entries count as applied. Otherwise Raft refuses a
// snapshot while the latest entry is one of them.
func (r *replica) StoreConfiguration(index uint64, _ raft.Configuration) { r.applied.Store(index) }

func (r *replica) Snapshot() (raft.FSMSnapshot, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return &persister{
		snapshot: r.machine.Snapshot(), index: r.applied.Load(), bytes: r.bytes.Load(),
		options: r.persist, newest: r.newest, metrics: r.metrics,
	}, nil
}

func (r *replica) Restore(source io.ReadCloser) error {
	begun := time.Now()
	header, state, err := openSnapshot(source)
	if err != nil {
		return err
	}
	defer state.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refused = nil
	if err := r.machine.Restore(state); err != nil {
		r.refused = fmt.Errorf("restore state at index %d: %w", header.index, err)
		return r.refused
	}
	if m, ok := r.machine.(interface{ RestoredAt(index uint64) }); ok {
		m.RestoredAt(header.index)
	}
	r.bytes.Store(header.bytes)
	r.applied.Store(header.index)
	r.newest.reloadInfo()
	r.metrics.restore.Observe(time.Since(begun).Seconds())
	r.log.Info("state restored from a snapshot", "index", header.index, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}
