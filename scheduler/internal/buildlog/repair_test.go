//go:build linux

package buildlog

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
	"github.com/weirbuild/weir/workerd/spool"
)

// These tests check that finished logs stay readable when nodes and copies are lost, and that logs which are no longer
// needed leave the disks. A holder of a log is a node that the replicated state lists as having a complete copy.

// shipCompleteLogs ships the logs of n jobs, each of the given size, and finishes the jobs. It returns the text of each log.
func (c *cluster) shipCompleteLogs(w *worker, n, size int) map[spool.ID]string {
	c.t.Helper()
	logs := make(map[spool.ID]string)
	for range n {
		l, id := w.beginLog()
		logs[id] = hexText(uint64(id.Job), size)
		writeLog(c.t, l, logs[id])
		endLog(c.t, l)
		c.finishAttempt(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	}
	testenv.Must(c.t, w.spool.WaitEmpty(c.t.Context()))
	return logs
}

// hexText returns random text, which compresses too badly for the store to save much space.
func hexText(seed uint64, size int) string {
	r, b := rand.New(rand.NewPCG(seed, 0)), new(strings.Builder)
	for b.Len() < size {
		fmt.Fprintf(b, "%016x\n", r.Uint64())
	}
	return b.String()[:size]
}

// replaceNode removes a node with its disk and starts an empty one, under a new id.
func (c *cluster) replaceNode(old, replacement raftnode.NodeID) {
	c.t.Helper()
	wasLeader := c.leaderID() == old
	c.kill(c.node(old))
	c.remove(old)
	c.start(replacement, c.t.TempDir())
	if wasLeader {
		for _, n := range c.runningNodes() {
			if n.id != replacement {
				c.makeLeader(n.id)
				return
			}
		}
	}
}

// When all holders of a log stop being voters at once, the new voters copy the log from the old holders.
func TestRepairCopiesLogsToNewVoters(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1")
	logs := c.shipCompleteLogs(w, 3, 2_000)
	c.node("n1").resign()
	c.mu.Lock()
	c.members[0].Voter = false
	c.mu.Unlock()
	c.start("n2", t.TempDir())
	n2 := c.makeLeader("n2")
	for id, text := range logs {
		testenv.WaitUntil(t, "n2 holds the log", func() bool { log := c.logInfo(id); return log.Expired || countHolders(log, []string{"n2"}) == 1 })
		n2.readComplete(fsm.JobID(id.Job), 1, text)
	}
}

// After all three nodes are replaced, one at a time, every log can be read from the new nodes.
func TestRepairSurvivesReplacingEveryNode(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	logs := c.shipCompleteLogs(w, 30, 20_000)
	l, id := w.beginLog()
	logs[id] = numberedLines(300_000)
	writeLog(t, l, logs[id])
	endLog(t, l)
	c.awaitCompleteLog(id)
	for old, replacement := range map[raftnode.NodeID]raftnode.NodeID{"n1": "n4", "n2": "n5", "n3": "n6"} {
		c.replaceNode(old, replacement)
		testenv.WaitUntil(t, "every log has two holders again", func() bool {
			members := c.node(c.leaderID()).currentTerm().memberIDs()
			for id := range logs {
				if countHolders(c.logInfo(id), members) < 2 {
					return false
				}
			}
			return true
		})
	}
	for _, n := range c.runningNodes() {
		for id, text := range logs {
			n.readComplete(fsm.JobID(id.Job), 1, text)
		}
	}
}

// When a holder loses its copy and only one other copy is left, the log gets a second copy again.
func TestRepairReplacesLostCopy(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	logs := c.shipCompleteLogs(w, 3, 1000)
	for id := range logs {
		holder := c.findRunningNode(c.logInfo(id).Holders[0])
		testenv.Must(t, holder.disk.Drop(keyFor(id)))
		for _, n := range c.runningNodes() { // a node that is no holder may have a spare copy
			if !slices.Contains(c.logInfo(id).Holders, string(n.id)) {
				n.disk.Drop(keyFor(id))
			}
		}
	}
	for id, text := range logs {
		testenv.WaitUntil(t, "two nodes have the log again", func() bool {
			have := 0
			for _, n := range c.runningNodes() {
				if n.hasWholeLog(keyFor(id), c.logInfo(id)) && n.storedLog(keyFor(id)) == text {
					have++
				}
			}
			return have >= 2
		})
	}
}

// Full disks evict the oldest logs, and reading an evicted log is refused as expired.
func TestEvictedLogsExpire(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.opts = disk.Options{SegmentBytes: 64 << 10, BudgetBytes: 512 << 10}
	for _, id := range []raftnode.NodeID{"n1", "n2", "n3"} {
		c.start(id, t.TempDir())
	}
	c.createPoolAndWorker(nil)
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	first := c.shipCompleteLogs(w, 1, 10_000)
	for range 30 { // enough to exceed every node's budget, however the logs are spread
		c.shipCompleteLogs(w, 10, 10_000)
	}
	for id := range first {
		testenv.WaitUntil(t, "the oldest log is expired", func() bool { return c.logInfo(id).GetExpired() })
		for _, n := range c.runningNodes() {
			if _, _, err := n.read(t.Context(), readRequest(id)); refusalKind(err) != "expired" {
				t.Errorf("%s reads an expired log: %v", n.id, err)
			}
		}
	}
	last := c.shipCompleteLogs(w, 1, 10_000)
	for id, text := range last {
		for _, n := range c.runningNodes() {
			n.readComplete(fsm.JobID(id.Job), 1, text)
		}
	}
}

// A node that has evicted logs for want of budget gets them again once its budget is raised.
func TestEvictedLogsReturnToALargerBudget(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1")
	large := c.opts
	c.opts = disk.Options{SegmentBytes: 16 << 10, BudgetBytes: 128 << 10}
	c.start("n2", t.TempDir())
	c.createPoolAndWorker(nil)
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	first := keyFor(anyLogID(c.shipCompleteLogs(w, 1, 10_000)))
	small := c.node("n2")
	testenv.WaitUntil(t, "the small node to evict the first log", func() bool {
		c.shipCompleteLogs(w, 5, 10_000)
		return small.statLog(first).Expired
	})
	if got := c.node("n1").dependentLogs("n1"); got.OnlyCopies == 0 {
		t.Errorf("the leader has the only copy of a log, and counts %v", got)
	}
	c.kill(small)
	c.opts = large
	c.start("n2", small.dir)
	testenv.WaitUntil(t, "all logs to have two copies", func() bool { return c.node("n1").dependentLogs("n1").OnlyCopies == 0 })
	if !c.node("n2").statLog(first).Complete {
		t.Error("the first log has not come back")
	}
}

// When jobs are trimmed from the state, every node deletes the logs of those jobs.
func TestTrimmedJobsLeaveTheDisks(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(&pb.PoolConfig{KeepJobs: 1})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	logs := c.shipCompleteLogs(w, 20, 1000)
	ahead := c.store.Now() + 20*60*1000 // jobs are kept ten minutes at least
	tick, err := proto.Marshal(&pb.Command{IssuedAtMs: ahead, Op: &pb.Command_Tick{Tick: &pb.Tick{}}})
	testenv.Must(t, err)
	if _, err := c.store.Node().Propose(t.Context(), tick); err != nil {
		t.Fatal(err)
	}
	var old []uint64
	c.store.View(func(st *fsm.State) {
		for _, id := range st.Trimmable(st.Now(), "p", 100) {
			old = append(old, uint64(id))
		}
	})
	if len(old) < 19 {
		t.Fatalf("%d jobs can be trimmed", len(old))
	}
	c.propose(&pb.Command{Op: &pb.Command_Trim{Trim: &pb.Trim{Jobs: old}}})
	for _, n := range c.runningNodes() {
		testenv.WaitUntil(t, "the logs are dropped", func() bool { return n.disk.Usage().Logs <= len(logs)-len(old) })
	}
	for id := range logs {
		if slices.Contains(old, id.Job) {
			if _, _, err := c.node("n2").read(t.Context(), readRequest(id)); refusalKind(err) != "expired" {
				t.Errorf("a trimmed job: %v", err)
			}
		}
	}
}

// A node drops its partial copy of a log that has enough holders. It keeps the log of a job that it does not know,
// since its state may only be behind.
func TestSweep(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	c.kill(c.node("n3"))
	logs := c.shipCompleteLogs(w, 2, 1000)
	c.remove("n3") // n1 and n2 hold the logs, so n4 needs no copy
	n4 := c.start("n4", t.TempDir())
	unknown, partial := keyFor(spool.ID{Job: 999, Attempt: 1}), keyFor(anyLogID(logs))
	for _, key := range []store.Key{unknown, partial} {
		if _, err := n4.disk.Append(key, 0, []byte("0")); err != nil {
			t.Fatal(err)
		}
	}
	testenv.WaitUntil(t, "the partial copy is dropped", func() bool {
		_, ok := n4.disk.Stat(partial)
		return !ok
	})
	if _, ok := n4.disk.Stat(unknown); !ok {
		t.Error("a log of a job that this node has not heard of is gone")
	}
}

func anyLogID(logs map[spool.ID]string) (id spool.ID) {
	for id = range logs {
		break
	}
	return id
}

// The commit goroutine may close a flow whose copying was cancelled already. That second closeFlow must not block on
// the full result channel, and must not replace the first result.
func TestCloseFlowTwiceKeepsFirstResult(t *testing.T) {
	t.Parallel()
	tm, f := &term{}, &flow{recopyResult: make(chan error, 1)}
	tm.closeFlow(f, context.Canceled)
	tm.closeFlow(f, nil)
	if err := testenv.Receive(t, f.recopyResult); !errors.Is(err, context.Canceled) {
		t.Errorf("the result of the cancelled copy is %v", err)
	}
}

// If a log starts over while the disk syncs, that sync does not make the new bytes durable.
func TestSyncCoversOnlyEarlierBytes(t *testing.T) {
	t.Parallel()
	tm, f := &term{wakeSync: make(chan struct{}, 1), quorum: 2}, &flow{}
	tm.markWhole(f, &endMarker{bytes: 3})
	batch := tm.unsynced
	tm.unsynced = nil
	tm.restartFlow(f, 0)
	tm.markWhole(f, &endMarker{bytes: 3})
	tm.markDurable(batch)
	if f.stage != whole {
		t.Errorf("the stage is %v after a sync that began before", f.stage)
	}
	tm.markDurable(tm.unsynced)
	if f.stage != durable {
		t.Errorf("the stage is %v after its own sync", f.stage)
	}
}
