//go:build linux

package clustersim

import (
	"encoding/binary"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// ledger is the account of all commands at level raft, kept outside the nodes.
type ledger struct {
	record *record

	mu           sync.Mutex
	entries      map[uint64]appliedEntry // by index, from the first node that applied each
	indexes      map[uint64]uint64       // the entry of each applied command
	refused      map[uint64]error        // commands that were promised never to be applied
	acknowledged uint64                  // the last entry with an acknowledged command
}

type appliedEntry struct {
	commands []uint64
	hash     uint64 // of the state afterwards
}

func newLedger(r *record) *ledger {
	return &ledger{record: r, entries: map[uint64]appliedEntry{}, indexes: map[uint64]uint64{}, refused: map[uint64]error{}}
}

func (l *ledger) recordApplied(node string, index uint64, entry appliedEntry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if first, ok := l.entries[index]; ok && first.hash != entry.hash {
		l.record.abort("diverged", "%s applies commands %v as entry %d, and gets another state than the node that applied %v",
			node, entry.commands, index, first.commands)
	}
	l.entries[index] = entry
	for _, id := range entry.commands {
		if other, ok := l.indexes[id]; ok && other != index {
			l.record.abort("diverged", "%s applies command %d in entry %d, another node in entry %d", node, id, index, other)
		}
		if err := l.refused[id]; err != nil {
			l.record.report("refused-but-applied", "command %d: %v", id, err)
		}
		l.indexes[id] = index
	}
}

func (l *ledger) recordRefused(id uint64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused[id] = err
	if l.indexes[id] > 0 {
		l.record.report("refused-but-applied", "command %d: %v", id, err)
	}
}

func (l *ledger) recordAcknowledged(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acknowledged = max(l.acknowledged, index)
	l.record.count("commands")
}

func (l *ledger) lastAcknowledged() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acknowledged
}

// checkNothingIsLost checks that the state after an entry has every earlier command that any node
// has ever applied.
func (l *ledger) checkNothingIsLost(last uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var hash uint64
	for _, index := range slices.Sorted(maps.Keys(l.entries)) {
		if index <= last {
			hash = extendHash(hash, l.entries[index].commands)
		}
	}
	if hash != l.entries[last].hash {
		l.record.report("lost", "the state after entry %d lacks a command that was applied", last)
	}
}

func extendHash(hash uint64, commands []uint64) uint64 {
	const prime = 1099511628211
	for _, id := range commands {
		hash = hash*prime + id
	}
	return hash
}

// chain is the state machine of level raft. Its state is a hash of all commands.
type chain struct {
	level       *raftLevel
	owner       *process
	index, hash uint64
}

// chainIndex returns the last entry with commands that a process has applied.
func chainIndex(p *process) (index uint64) {
	p.node.Load().View(func() { index = p.service.(*chain).index })
	return index
}

func (c *chain) Apply(index uint64, commands [][]byte) []any {
	results := make([]any, len(commands))
	var ids []uint64
	for i, command := range commands {
		ids = append(ids, binary.BigEndian.Uint64(command))
		results[i] = index
	}
	if c.owner.isDead() {
		return results
	}
	if index <= c.index {
		c.level.w.abort("applied-twice", "%s applies entry %d after entry %d", c.owner.host.name, index, c.index)
	}
	c.index, c.hash = index, extendHash(c.hash, ids)
	c.level.ledger.recordApplied(c.owner.host.name, index, appliedEntry{ids, c.hash})
	return results
}

func (c *chain) Snapshot() raftnode.Snapshot { return chainSnapshot(*c) }

func (c *chain) Restore(r io.Reader) error {
	var state [2]uint64
	if err := binary.Read(r, binary.BigEndian, &state); err != nil {
		return err
	}
	if state[0] < c.index && !c.owner.isDead() {
		c.level.w.report("state-went-back", "%s from entry %d to entry %d", c.owner.host.name, c.index, state[0])
	}
	c.index, c.hash = state[0], state[1]
	return nil
}

type chainSnapshot chain

func (s chainSnapshot) WriteTo(w io.Writer) (int64, error) {
	time.Sleep(s.level.w.snapshotTakes)
	state := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, s.index), s.hash)
	n, err := w.Write(append(state, s.level.ballast...))
	return int64(n), err
}

func (chainSnapshot) Release() {}
