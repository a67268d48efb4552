package raftnode

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// SnapshotInfo describes the newest snapshot on a node's disk. The zero value means that there
// is none.
type SnapshotInfo struct {
	Index uint64 // index of the last log entry that the snapshot includes
	At    time.Time
}

// newestSnapshot remembers the newest snapshot, so that Status does not read the disk.
type newestSnapshot struct {
	store raft.SnapshotStore
	info  atomic.Pointer[SnapshotInfo]
}

// reloadInfo reads the store again. Call it after each new snapshot.
func (n *newestSnapshot) reloadInfo() {
	list, err := n.store.List()
	if err != nil || len(list) == 0 {
		return // keep the old info; this is called again after the next snapshot
	}
	var term, index uint64
	var ms int64
	if _, err := fmt.Sscanf(list[0].ID, "%d-%d-%d", &term, &index, &ms); err == nil {
		n.info.Store(&SnapshotInfo{Index: list[0].Index, At: time.UnixMilli(ms)})
	}
}

func (n *newestSnapshot) currentInfo() SnapshotInfo {
	if info := n.info.Load(); info != nil {
		return *info
	}
	return SnapshotInfo{}
}
