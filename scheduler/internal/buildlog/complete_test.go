//go:build linux

package buildlog

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/workerd/spool"
)

const room = 1 << 30

func startCluster(t testing.TB, names ...raftnode.NodeID) (*cluster, *worker) {
	return newCluster(t, names...).startLeaderAndWorker(names[0])
}

// startMemoryCluster is startCluster for a test on a fake clock.
func startMemoryCluster(t testing.TB, names ...raftnode.NodeID) (*cluster, *worker) {
	return newClusterOn(t, new(dialtest.Memory), names).startLeaderAndWorker(names[0])
}

func (c *cluster) startLeaderAndWorker(leader raftnode.NodeID) (*cluster, *worker) {
	c.createPoolAndWorker(nil)
	c.makeLeader(leader)
	return c, c.startShipping(spool.Memory(room))
}

func TestLogIsCompletedOnAMajority(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	want := map[spool.ID]string{}
	for i := range 100 {
		l, id := w.beginLog()
		want[id] = strings.Repeat(fmt.Sprintf("line %d\n", i), i*i)
		writeLog(t, l, want[id])
		endLog(t, l)
	}
	testenv.Must(t, w.spool.WaitEmpty(t.Context()))
	for id, text := range want {
		log := c.logInfo(id)
		if log.GetBytes() != int64(len(text)) || len(log.Holders) < 2 || !slices.Contains(log.Holders, "n1") {
			t.Fatalf("job %d is complete as %v", id.Job, log)
		}
		for _, holder := range log.Holders {
			if got := c.node(raftnode.NodeID(holder)).storedLog(keyFor(id)); got != text {
				t.Errorf("%s holds other bytes of job %d", holder, id.Job)
			}
		}
		for _, n := range c.runningNodes() {
			n.readComplete(fsm.JobID(id.Job), 1, text)
		}
	}
}

// With three nodes, the third copy is not needed for a majority. The third node gets a growing log
// with a delay, and does not get a log that is complete by then.
func TestThirdCopyTrails(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	have := func(id spool.ID, text string) (n int) {
		for _, node := range c.runningNodes() {
			if node.storedLog(keyFor(id)) == text {
				n++
			}
		}
		return n
	}
	testenv.WaitUntil(t, "both peers take copies", func() bool {
		// Wait for both peers. Until both are connected, each gets every log at once.
		t := c.node("n1").currentTerm()
		t.mu.Lock()
		defer t.mu.Unlock()
		return len(t.peers) == 2 && t.peers[0].down.IsZero() && t.peers[1].down.IsZero()
	})
	long, id := w.beginLog()
	text := strings.Repeat("grows\n", 100_000)
	writeLog(t, long, text)
	testenv.WaitUntil(t, "two nodes have what there is", func() bool { return have(id, text) >= 2 })
	testenv.WaitUntil(t, "a log that is over soon has two copies", func() bool {
		// Retry, because on a busy machine a short log may not finish in time.
		short, over := w.beginLog()
		writeLog(t, short, text)
		endLog(t, short)
		c.awaitCompleteLog(over)
		text += "more\n"
		writeLog(t, long, "more\n")
		testenv.WaitUntil(t, "the third has what there is", func() bool { return have(id, text) == 3 })
		return have(over, "") == 1
	})
	writeLog(t, long, "and ends\n")
	endLog(t, long)
	testenv.WaitUntil(t, "all have the end of what all have begun", func() bool { return have(id, text+"and ends\n") == 3 })
}

func TestOneNode(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1")
	l, id := w.beginLog()
	writeLog(t, l, "alone\n")
	endLog(t, l)
	if log := c.awaitCompleteLog(id); !slices.Equal(log.Holders, []string{"n1"}) {
		t.Fatalf("completed as %v", log)
	}
	c.node("n1").readComplete(fsm.JobID(id.Job), 1, "alone\n")
}

func TestEmptyLog(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	endLog(t, l)
	c.awaitCompleteLog(id)
	for _, n := range c.runningNodes() {
		n.readComplete(fsm.JobID(id.Job), 1, "")
	}
}

func TestDeadPeer(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	c.kill(c.node("n3"))
	l, id := w.beginLog()
	writeLog(t, l, "x")
	endLog(t, l)
	if log := c.awaitCompleteLog(id); !slices.Equal(log.Holders, []string{"n1", "n2"}) {
		t.Fatalf("completed as %v", log)
	}
}

func TestSlowPeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(nil)
	c.node("n2").hang = make(chan struct{})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	l, id := w.beginLog()
	writeLog(t, l, strings.Repeat("x", 10<<20))
	endLog(t, l)
	if log := c.awaitCompleteLog(id); !slices.Equal(log.Holders, []string{"n1", "n3"}) {
		t.Fatalf("completed as %v", log)
	}
	close(c.node("n2").hang)
	l, id2 := w.beginLog()
	endLog(t, l)
	c.awaitCompleteLog(id2)
	c.node("n2").readComplete(fsm.JobID(id.Job), 1, strings.Repeat("x", 10<<20))
}

func TestCompletionNeedsAMajority(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	c.kill(c.node("n2"))
	n3 := c.node("n3")
	c.kill(n3)
	l, id := w.beginLog()
	writeLog(t, l, "x")
	endLog(t, l)
	testenv.WaitUntil(t, "the leader has it on disk", func() bool {
		info, _ := c.node("n1").disk.Stat(keyFor(id))
		return info.Durable == 1
	})
	if log := c.logInfo(id); log != nil {
		t.Fatalf("completed on one node of three: %v", log)
	}
	if logs, _, _ := w.spool.Usage(); logs != 1 {
		t.Fatal("the worker dropped its copy of a log that is not complete")
	}
	c.start("n3", n3.dir)
	c.awaitCompleteLog(id)
}
