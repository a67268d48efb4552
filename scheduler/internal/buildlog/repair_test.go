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
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store/disk"
	"github.com/weirbuild/weir/workerd/spool"
)

// shipCompleteLogs makes n complete logs of finished jobs.
func (c *cluster) shipCompleteLogs(w *worker, n, size int) map[spool.ID]string {
	c.t.Helper()
	all := make(map[spool.ID]string)
	for range n {
		l, id := w.beginLog()
		all[id] = hexText(uint64(id.Job), size)
		writeLog(c.t, l, all[id])
		endLog(c.t, l)
		c.finishAttempt(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	}
	if err := w.spool.WaitEmpty(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	return all
}

// hexText is text that cannot be packed.
func hexText(seed uint64, size int) string {
	r, b := rand.New(rand.NewPCG(seed, 0)), new(strings.Builder)
	for b.Len() < size {
		fmt.Fprintf(b, "%016x\n", r.Uint64())
	}
	return b.String()[:size]
}

// replaceNode removes a node with its disk and starts an empty one, under a new id.
func (c *cluster) replaceNode(old, with raftnode.NodeID) {
	c.t.Helper()
	led := c.leaderID() == old
	c.kill(c.node(old))
	c.remove(old)
	c.start(with, c.t.TempDir())
	if led {
		for _, n := range c.runningNodes() {
			if n.id != with {
				c.makeLeader(n.id)
				return
			}
		}
	}
}

// All holders of a log lose their votes at once: the new voters copy it from them.
func TestLogsFollowTheVotes(t *testing.T) {
	c, w := startCluster(t, "n1")
	all := c.shipCompleteLogs(w, 3, 2_000)
	c.node("n1").resign()
	c.mu.Lock()
	c.members[0].Voter = false
	c.mu.Unlock()
	c.start("n2", t.TempDir())
	n2 := c.makeLeader("n2")
	for id, text := range all {
		testenv.WaitUntil(t, "the log's new place", func() bool { log := c.logInfo(id); return log.Expired || countHolders(log, []string{"n2"}) == 1 })
		n2.readComplete(fsm.JobID(id.Job), 1, text)
	}
}

// Two nodes are replaced one after the other, and then the third: every log
// still reads, from the new ones alone.
func TestReplaceTheNodesOneAfterTheOther(t *testing.T) {
	c, w := startCluster(t, "n1", "n2", "n3")
	all := c.shipCompleteLogs(w, 30, 20_000)
	l, id := w.beginLog()
	all[id] = numberedLines(300_000)
	writeLog(t, l, all[id])
	endLog(t, l)
	c.awaitCompleteLog(id)
	for old, with := range map[raftnode.NodeID]raftnode.NodeID{"n1": "n4", "n2": "n5", "n3": "n6"} {
		c.replaceNode(old, with)
		testenv.WaitUntil(t, "every log has two members again", func() bool {
			members := c.node(c.leaderID()).currentTerm().memberIDs()
			for id := range all {
				if countHolders(c.logInfo(id), members) < 2 {
					return false
				}
			}
			return true
		})
	}
	for _, n := range c.runningNodes() {
		for id, text := range all {
			n.readComplete(fsm.JobID(id.Job), 1, text)
		}
	}
}

func TestDamagedCopyIsMadeAgain(t *testing.T) {
	c, w := startCluster(t, "n1", "n2", "n3")
	all := c.shipCompleteLogs(w, 3, 1000)
	for id := range all {
		for _, holder := range c.logInfo(id).Holders[:1] { // as if its disk had lost it
			if err := c.findRunningNode(holder).disk.Drop(keyFor(id)); err != nil {
				t.Fatal(err)
			}
		}
		for _, n := range c.runningNodes() {
			if !slices.Contains(c.logInfo(id).Holders, string(n.id)) {
				n.disk.Drop(keyFor(id))
			}
		}
	}
	for id, text := range all {
		testenv.WaitUntil(t, "two nodes have it again", func() bool {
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

// The oldest logs go when the disks are full, and then read as expired.
func TestEvictedLogsExpire(t *testing.T) {
	c := newCluster(t)
	c.opts = disk.Options{SegmentBytes: 64 << 10, BudgetBytes: 512 << 10}
	for _, id := range []raftnode.NodeID{"n1", "n2", "n3"} {
		c.start(id, t.TempDir())
	}
	c.createPoolAndWorker(nil)
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	first := c.shipCompleteLogs(w, 1, 10_000)
	for range 30 { // more than the budget of each, whichever peer gets a log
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

func TestTrimmedJobsLeaveTheDisks(t *testing.T) {
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(&pb.PoolConfig{KeepJobs: 1})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	all := c.shipCompleteLogs(w, 20, 1000)
	ahead := c.store.Now() + 20*60*1000 // jobs are kept ten minutes at least
	tick, err := proto.Marshal(&pb.Command{IssuedAtMs: ahead, Op: &pb.Command_Tick{Tick: &pb.Tick{}}})
	if err != nil {
		t.Fatal(err)
	}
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
		testenv.WaitUntil(t, "the logs are dropped", func() bool { return n.disk.Usage().Logs <= len(all)-len(old) })
	}
	for id := range all {
		if slices.Contains(old, id.Job) {
			if _, _, err := c.node("n2").read(t.Context(), readRequest(id)); refusalKind(err) != "expired" {
				t.Errorf("a trimmed job: %v", err)
			}
		}
	}
}

// A node automatically drops its copies of logs that are no longer needed.
func TestSweep(t *testing.T) {
	c, w := startCluster(t, "n1", "n2", "n3")
	c.kill(c.node("n3"))
	all := c.shipCompleteLogs(w, 2, 1000)
	c.remove("n3") // two of three have them: the new node needs none
	n4 := c.start("n4", t.TempDir())
	unknown, partial := keyFor(spool.ID{Job: 999, Attempt: 1}), keyFor(firstOf(all))
	for _, k := range []struct{ job, attempt uint64 }{{unknown.Job, 1}, {partial.Job, 1}} {
		if _, err := n4.disk.Append(keyOf(fsm.JobID(k.job), 1), 0, []byte("0")); err != nil {
			t.Fatal(err)
		}
	}
	testenv.WaitUntil(t, "the useless piece is dropped", func() bool {
		_, ok := n4.disk.Stat(partial)
		return !ok
	})
	if _, ok := n4.disk.Stat(unknown); !ok {
		t.Error("a log of a job that this node has not heard of is gone")
	}
}

func firstOf(all map[spool.ID]string) (id spool.ID) {
	for id = range all {
		break
	}
	return id
}

// The commit goroutine answers a copy that was given up meanwhile: it must not
// wait for anybody.
func TestGivenUpCopyIsAnsweredLater(t *testing.T) {
	tm, f := &term{}, &flow{recopyResult: make(chan error, 1)}
	tm.closeFlow(f, context.Canceled)
	tm.closeFlow(f, nil)
	if err := <-f.recopyResult; !errors.Is(err, context.Canceled) {
		t.Errorf("it was given up with %v", err)
	}
}

// A log that starts over while the disk syncs is not durable by that sync.
func TestSyncCoversOnlyEarlierBytes(t *testing.T) {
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
