package raftnode

import (
	"errors"
	"math"

	"github.com/hashicorp/raft"
)

// cachedLog is the log as Raft sees it.
type cachedLog struct {
	*raft.LogCache
	node *Node
}

// GetLog returns a stand-in of term 0 for an entry that Raft believes to have, and has not applied.
//
// hashicorp/raft deletes the log after it has installed a snapshot, but remembers where that log
// ended. If it ended after the snapshot, Raft would refuse all appends, because it cannot compare them
// with the deleted entries. A stand-in differs from every entry, so Raft replaces it.
func (l cachedLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogCache.GetLog(index, entry)
	if !errors.Is(err, raft.ErrLogNotFound) {
		return err
	}
	if r := l.node.raft.Load(); r == nil || index <= r.AppliedIndex() || index > r.LastIndex() {
		return err
	}
	const unknownType = math.MaxUint8 // Raft would rather panic than apply it
	*entry = raft.Log{Index: index, Type: unknownType}
	return nil
}

// StoreLogs notes each change of the members, whose index Raft does not expose.
func (l cachedLog) StoreLogs(entries []*raft.Log) error {
	for _, entry := range entries {
		if entry.Type == raft.LogConfiguration {
			l.node.lastChange.Store(&configChange{index: entry.Index, term: entry.Term, servers: raft.DecodeConfiguration(entry.Data).Servers})
		}
	}
	return l.LogCache.StoreLogs(entries)
}
