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
func (f *replica) Apply(l *raft.Log) any {
	commands, err := decodeEntry(l.Data, f.commands[:0])
	if err != nil {
		if f.unreadable != nil {
			f.unreadable(fmt.Errorf("entry %d of the log: %w", l.Index, err))
		}
		panic(fmt.Sprintf("raftnode: entry %d: %v", l.Index, err))
	}
	var results []any
	if len(commands) > 0 {
		f.mu.Lock()
		results = f.machine.Apply(l.Index, commands)
		f.mu.Unlock()
	}
	if len(results) != len(commands) {
		panic(fmt.Sprintf("raftnode: the machine returned %d results for the %d commands of entry %d", len(results), len(commands), l.Index))
	}
	clear(commands)
	f.commands = commands
	f.bytes.Add(uint64(len(l.Data)))
	f.applied.Store(l.Index)
	f.observe(l.Index, results)
	return results
}

// StoreConfiguration makes configuration entries count as applied. Otherwise Raft refuses a
// snapshot while the latest entry is one of them.
func (f *replica) StoreConfiguration(index uint64, _ raft.Configuration) { f.applied.Store(index) }

func (f *replica) Snapshot() (raft.FSMSnapshot, error) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return &persister{
		snapshot: f.machine.Snapshot(), index: f.applied.Load(), bytes: f.bytes.Load(),
		options: f.persist, newest: f.newest, metrics: f.metrics,
	}, nil
}

func (f *replica) Restore(source io.ReadCloser) error {
	begun := time.Now()
	header, state, err := openSnapshot(source)
	if err != nil {
		return err
	}
	defer state.Close()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.refused = nil
	if err := f.machine.Restore(state); err != nil {
		f.refused = fmt.Errorf("restore state at index %d: %w", header.index, err)
		return f.refused
	}
	if m, ok := f.machine.(interface{ RestoredAt(index uint64) }); ok {
		m.RestoredAt(header.index)
	}
	f.bytes.Store(header.bytes)
	f.applied.Store(header.index)
	f.newest.reloadInfo()
	f.metrics.restore.Observe(time.Since(begun).Seconds())
	f.log.Info("state restored from a snapshot", "index", header.index, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}
