//go:build linux

package buildlog

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/workerd/spool"
)

// startWithoutRecopy starts a cluster of three nodes whose leaders never recopy logs.
func startWithoutRecopy(t *testing.T) (*cluster, *worker) {
	t.Helper()
	c := newCluster(t)
	c.alone = true
	for _, id := range []raftnode.NodeID{"n1", "n2", "n3"} {
		c.start(id, t.TempDir())
	}
	c.createPoolAndWorker(nil)
	c.makeLeader("n1")
	return c, c.startShipping(spool.Memory(room))
}

// shipToTwoNodes completes a log that n1 and n2 have, and n3 does not. It stops n3 meanwhile,
// because a running node could get a third copy at any time.
func (c *cluster) shipToTwoNodes(w *worker) spool.ID {
	c.t.Helper()
	n3 := c.node("n3")
	c.kill(n3)
	id := anyLogID(c.shipCompleteLogs(w, 1, 1000))
	c.start("n3", n3.dir)
	c.awaitRefill("n3")
	return id
}

func (c *cluster) awaitRefill(id raftnode.NodeID) {
	c.t.Helper()
	testenv.WaitUntil(c.t, string(id)+" to have its logs", func() bool { return c.node(id).Incomplete() == "" })
}

// Three disks are replaced one after the other, each as soon as the previous node reports that it
// has its logs. No log is lost, not even the partial log of a lost worker.
func TestDisksReplacedAsSoonAsTheLastNodeIsComplete(t *testing.T) {
	t.Parallel()
	c, w := startWithoutRecopy(t)
	all := c.shipCompleteLogs(w, 60, 3000)
	l, lost := w.beginLog()
	writeLog(t, l, "last words\n")
	testenv.WaitUntil(t, "a second node has them", func() bool {
		return c.node("n2").statLog(keyFor(lost)).Size+c.node("n3").statLog(keyFor(lost)).Size >= 11
	})
	w.stop()
	c.setLiveness(Liveness{Known: true, Ago: time.Minute})
	c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: lost.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_LOST}}})
	for _, r := range [][2]raftnode.NodeID{{"n1", "n4"}, {"n2", "n5"}, {"n3", "n6"}} {
		c.replaceNode(r[0], r[1])
		c.awaitRefill(r[1])
		if m := c.node(r[1]).Missing(); m != (Missing{Counted: true}) {
			t.Errorf("%s lacks %+v", r[1], m)
		}
	}
	for _, n := range c.runningNodes() {
		for id, text := range all {
			n.readComplete(fsm.JobID(id.Job), 1, text)
		}
		if got, _, err := n.read(t.Context(), readRequest(lost)); err != nil || got != "last words\n" {
			t.Errorf("%s has %q of the lost worker's log, %v", n.id, got, err)
		}
	}
}

// The other nodes miss a new node's first queries. The new node is not ready until it has asked
// again and has copied their logs, complete or not.
func TestMissedQuestionDoesNotMakeANodeReady(t *testing.T) {
	t.Parallel()
	for _, complete := range []bool{true, false} {
		c, w := startWithoutRecopy(t)
		const text = "only copy\n"
		l, id := w.beginLog()
		writeLog(t, l, text)
		if complete {
			endLog(t, l)
			c.finishAttempt(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
			testenv.WaitUntil(t, "the log to be complete", func() bool { return c.logInfo(id) != nil })
		} else {
			testenv.WaitUntil(t, "the leader to have the text", func() bool { return c.node("n1").statLog(keyFor(id)).Size == int64(len(text)) })
			w.stop()
			c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: id.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_LOST}}})
		}
		c.node("n1").resign()
		for _, old := range []raftnode.NodeID{"n2", "n3"} {
			c.kill(c.node(old))
			c.remove(old)
		}
		c.node("n1").misses.Store(2)
		c.start("n4", t.TempDir())
		c.awaitRefill("n4")
		if got := c.node("n4").storedLog(keyFor(id)); got != text {
			t.Errorf("complete %t: the new node is ready with %q, and lacks %+v", complete, got, c.node("n4").Missing())
		}
	}
}

// A node that kept its disk is ready at once, and does not copy logs that two other nodes have.
func TestRestartedNodeIsComplete(t *testing.T) {
	t.Parallel()
	c, w := startWithoutRecopy(t)
	c.shipCompleteLogs(w, 20, 1000)
	n3 := c.node("n3")
	c.kill(n3)
	c.shipCompleteLogs(w, 20, 1000)
	c.start("n3", n3.dir)
	c.awaitRefill("n3")
	if n := counterValue(c.node("n3").metrics.refilled); n != 0 {
		t.Errorf("it copied %v logs", n)
	}
}

// A log that no node has does not keep a node from becoming ready. Neither does a log that only a
// stopped node has: that log causes a warning, and is copied when the stopped node is back.
func TestLogsThatCannotBeHad(t *testing.T) {
	t.Parallel()
	c, w := startWithoutRecopy(t)
	gone, away := anyLogID(c.shipCompleteLogs(w, 1, 1000)), anyLogID(c.shipCompleteLogs(w, 1, 1000))
	for _, n := range c.runningNodes() {
		testenv.Must(t, n.disk.Drop(keyFor(gone)))
	}
	holders := c.logInfo(away).Holders
	left := c.findRunningNode(holders[0])
	for _, n := range c.runningNodes() {
		if n != left {
			c.kill(n)
			c.remove(n.id)
		}
	}
	c.kill(left)
	c.start("n4", t.TempDir())
	c.start("n5", t.TempDir())
	c.awaitRefill("n4")
	n4 := c.node("n4")
	if m := n4.Missing(); m.Logs != 0 || m.Away == 0 || !strings.Contains(n4.Away(), "only on nodes that do not send them") {
		t.Errorf("it lacks %+v and says %q", m, n4.Away())
	}
	c.start(left.id, left.dir)
	testenv.WaitUntil(t, "the log to be copied, and the other one to be given up", func() bool {
		return n4.Missing() == Missing{Counted: true} && n4.Away() == "" &&
			(n4.hasWholeLog(keyFor(away), c.logInfo(away)) || c.node("n5").hasWholeLog(keyFor(away), c.logInfo(away)))
	})
}
