package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/storage"
)

// afterASnapshot is a cluster of three in which one node was away, has installed the
// leader's snapshot, and is stopped again.
func afterASnapshot(t *testing.T, tune func(*Config)) (c *testCluster, late *testNode) {
	c = newTestCluster(t, 3, func(c *Config) { tune(c); c.TrailingLogs = 20; c.walSegment = 64 << 10 })
	c.startAll()
	late = c.followers(c.leader())[0]
	for i := range 30 {
		c.propose(fmt.Sprint("before ", i))
	}
	c.converge("before 29")
	late.kill()
	for i := range 60 {
		c.propose(fmt.Sprint("away ", i, strings.Repeat("x", 4<<10)))
	}
	c.snapshotAll()
	c.propose("after")
	late.start()
	c.converge("after")
	if len(late.snapshots()) == 0 {
		t.Fatal("it caught up without a snapshot")
	}
	must(t, late.shutdown())
	return c, late
}

// changeLog lets do modify the on-disk log of a stopped node.
func (n *testNode) changeLog(do func(store raft.LogStore, first, last uint64) error) {
	config := n.config()
	store, err := storage.Open(storage.Config{DataDir: n.dir, LogStore: config.LogStore, WALSegment: config.walSegment, Logger: config.Logger})
	must(n.cluster.t, err)
	log := store.OfflineLog()
	first, err := log.FirstIndex()
	must(n.cluster.t, err)
	last, err := log.LastIndex()
	must(n.cluster.t, err)
	must(n.cluster.t, errors.Join(do(log, first, last), store.Close()))
}

func TestNodeStartsAgainAfterTheLeadersSnapshot(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c, late := afterASnapshot(t, tune)
		late.changeLog(func(store raft.LogStore, first, last uint64) error {
			for index := first; index <= last; index++ {
				if err := store.GetLog(index, &raft.Log{}); err != nil {
					return fmt.Errorf("entry %d of %d to %d: %w", index, first, last, err)
				}
			}
			return nil
		})
		late.start()
		c.propose("started again")
		c.converge("started again")
	})
}

// After installing a snapshot, earlier releases left the old entries in a bolt log, followed by a
// gap. Those entries may differ from the cluster's, so they are deleted at the start.
func TestEntriesBeforeAnInstalledSnapshotAreDeletedAtTheStart(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c, late := afterASnapshot(t, func(*Config) {})
	late.changeLog(func(store raft.LogStore, _, _ uint64) error {
		return store.StoreLogs([]*raft.Log{{Index: 7, Term: 1, Data: []byte("old")}, {Index: 8, Term: 1, Data: []byte("old")}})
	})
	late.start()
	if first, err := late.node.store.Log().FirstIndex(); err != nil || first <= 8 {
		t.Fatalf("the log begins at entry %d, %v", first, err)
	}
	c.propose("started again")
	c.converge("started again")
}

// The node was killed after it installed a snapshot, but before it deleted its log.
func TestKillAfterInstallingASnapshotIsRepairedAtTheStart(t *testing.T) {
	withEachStore(t, func(t *testing.T, tune func(*Config)) {
		c, late := afterASnapshot(t, tune)
		late.changeLog(func(store raft.LogStore, first, last uint64) error {
			if err := store.DeleteRange(first, last); err != nil {
				return err
			}
			return store.StoreLogs([]*raft.Log{{Index: 7, Term: 1, Data: []byte("old")}, {Index: 8, Term: 1, Data: []byte("old")}})
		})
		stable, err := raftboltdb.NewBoltStore(filepath.Join(late.dir, "stable.db"))
		must(t, err)
		must(t, errors.Join(stable.SetUint64([]byte("weir-log-floor"), 8), stable.Close()))
		late.start()
		c.propose("started again")
		c.converge("started again")
	})
}

func TestLogThatLacksEntriesIsRefused(t *testing.T) {
	t.Parallel()
	_, late := afterASnapshot(t, func(*Config) {})
	snapshot, sound := late.snapshots()[0].Index, late.dir
	for name, old := range map[string]uint64{"behind the snapshot": snapshot + 1, "from within the snapshot on": snapshot - 1} {
		late.dir = t.TempDir()
		must(t, os.CopyFS(late.dir, os.DirFS(sound)))
		late.changeLog(func(store raft.LogStore, first, last uint64) error {
			return errors.Join(store.DeleteRange(first, last),
				store.StoreLogs([]*raft.Log{{Index: old, Term: 1}, {Index: snapshot + 200, Term: 1}}))
		})
		if err := late.tryStart(); err == nil || !strings.Contains(err.Error(), "log not found") {
			t.Fatalf("entries are missing %s, and it started, or was refused for another reason: %v", name, err)
		}
	}
}
