package raftnode

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// snapshotCheckInterval is how often a node checks whether its snapshot is due.
const snapshotCheckInterval = time.Second

// keptBytes limits the total size of the trailing log entries that are kept after a snapshot.
const keptBytes = 256 << 20

// snapshotWhenDue takes snapshots until ctx ends.
//
// A snapshot is due whenever the log has grown by another SnapshotEntries or SnapshotBytes.
// Both are counted from the cluster's beginning, so they are the same on every node. Each node
// adds its own offset, so that the nodes take turns, across restarts too.
func (n *Node) snapshotWhenDue(ctx context.Context, r *raft.Raft) {
	look := time.NewTimer(snapshotCheckInterval)
	defer look.Stop()
	last := n.appliedPosition() // position of the newest snapshot, which has just been restored
	for ; ; look.Reset(snapshotCheckInterval) {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		now := n.appliedPosition()
		phase := n.snapshotPhase(r)
		if !isSnapshotDue(last.entries, now.entries, n.config.SnapshotEntries,
			phase) && !isSnapshotDue(last.bytes, now.bytes, n.config.SnapshotBytes, phase) {
			continue
		}
		n.limitTrailing(r, last, now)
		if err := n.takeSnapshot(r); err != nil {
			if ctx.Err() == nil {
				n.log.Warn("snapshot failed; trying again", "error", err)
			}
			continue
		}
		last = now
	}
}

// takeSnapshot takes a snapshot, unless nothing has been applied yet.
func (n *Node) takeSnapshot(r *raft.Raft) error {
	n.snapshotting.Lock()
	defer n.snapshotting.Unlock()
	err := r.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return nil
	}
	return err
}

// position is how far the log has been applied.
type position struct{ entries, bytes uint64 }

func (n *Node) appliedPosition() position {
	return position{n.replica.applied.Load(), n.replica.bytes.Load()}
}

// isSnapshotDue reports whether a multiple of every, shifted by phase (0 to 1), lies between last and
// now.
func isSnapshotDue(last, now, every uint64, phase float64) bool {
	shift := every - uint64(phase*float64(every))
	return (now+shift)/every > (last+shift)/every
}

// snapshotPhase returns this node's position among the members sorted by id, as a fraction from 0
// to 1. It offsets the node's snapshots from those of the others.
func (n *Node) snapshotPhase(r *raft.Raft) float64 {
	ids := []string{}
	for _, s := range configuredServers(r) {
		ids = append(ids, string(s.ID))
	}
	slices.Sort(ids)
	at := slices.Index(ids, string(n.self.ID))
	if at < 0 {
		return 0
	}
	return float64(at) / float64(len(ids))
}

// minTrailing is how many log entries are kept after a snapshot, however large they are.
const minTrailing = 256

// limitTrailing lowers the number of log entries that Raft keeps after a snapshot, so that they
// take about keptBytes at most.
func (n *Node) limitTrailing(r *raft.Raft, last, now position) {
	keep := n.config.TrailingLogs
	if entries := now.entries - last.entries; entries > 0 {
		average := max(1, (now.bytes-last.bytes)/entries)
		keep = min(keep, max(keptBytes/average, minTrailing))
	}
	n.reloading.Lock()
	defer n.reloading.Unlock()
	c := r.ReloadableConfig()
	c.TrailingLogs = keep
	if err := r.ReloadConfig(c); err != nil {
		n.log.Warn("cannot change how many log entries a snapshot leaves", "error", err)
	}
}

// SnapshotNow takes a snapshot, whether it is due or not.
func (n *Node) SnapshotNow(ctx context.Context) error {
	r := n.raft.Load()
	if r == nil {
		return ErrClosed
	}
	ended := make(chan error, 1)
	go func() { ended <- n.takeSnapshot(r) }() // Raft cannot cancel a snapshot
	select {
	case err := <-ended:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
