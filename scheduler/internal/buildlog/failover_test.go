//go:build linux

package buildlog

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/workerd/spool"
)

// numberedLines returns a log of n numbered lines, so that lost or repeated bytes show up.
func numberedLines(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "%07d\n", i)
	}
	return b.String()
}

// tail is a test client that follows a log. When a node fails, it resumes on the next node.
type tail struct {
	mu   sync.Mutex
	data bytes.Buffer
	last *pb.LogData
	done chan error
}

// followLog tails a log from the nodes, in turn, each until it fails.
func followLog(ctx context.Context, id spool.ID, nodes func() []*node) *tail {
	t := &tail{done: make(chan error, 1)}
	go func() { t.done <- t.run(ctx, id, nodes) }()
	return t
}

func (t *tail) run(ctx context.Context, id spool.ID, nodes func() []*node) error {
	var err error
	for range 200 {
		for _, n := range nodes() {
			err = n.Read(ctx, &pb.ReadLogRequest{Job: id.Job, Attempt: id.Attempt, Offset: int64(t.size()), Follow: true, Packed: true}, t.appendData)
			if t.ended() || ctx.Err() != nil {
				return err
			}
		}
	}
	return fmt.Errorf("no node sends the end: %w", err)
}

func (t *tail) appendData(d *pb.LogData) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if d.Offset != int64(t.data.Len()) {
		return fmt.Errorf("data at %d, want %d", d.Offset, t.data.Len())
	}
	piece, err := unpackedData(d)
	if err != nil {
		return err
	}
	t.data.Write(piece)
	t.last = d
	return nil
}

func (t *tail) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.data.Len()
}

func (t *tail) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.data.String()
}

func (t *tail) message() *pb.LogData {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.last
}

func (t *tail) ended() bool {
	d := t.message()
	return d.GetComplete() || d.GetIncompleteWhy() != ""
}

func TestFollowAcrossCompletion(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	var tails []*tail
	for _, n := range c.runningNodes() {
		tails = append(tails, followLog(t.Context(), id, func() []*node { return []*node{n} }))
	}
	want := numberedLines(1000)
	for part := range slices.Chunk([]byte(want), 1000) {
		writeLog(t, l, string(part))
		testenv.WaitUntil(t, "every reader has what is written", func() bool {
			return !slices.ContainsFunc(tails, func(x *tail) bool { return x.size() < int(l.Size()) })
		})
	}
	endLog(t, l)
	for _, x := range tails {
		if err := testenv.Receive(t, x.done); err != nil || x.text() != want || !x.message().GetComplete() {
			t.Errorf("a follower got %d bytes of %d, %v, %v", x.size(), len(want), x.message(), err)
		}
	}
}

// The leader dies in the middle of a log. Readers on every node that is left see
// it continue, with no byte lost or repeated.
func TestFailoverWithAHalfShippedLog(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	n1, n2, n3 := c.node("n1"), c.node("n2"), c.node("n3")
	tails := []*tail{
		followLog(t.Context(), id, func() []*node { return []*node{n2} }),
		followLog(t.Context(), id, func() []*node { return []*node{n3} }),
		followLog(t.Context(), id, c.runningNodes),
	}
	want := numberedLines(600_000)
	half := len(want) / 2
	writeLog(t, l, want[:half])
	testenv.WaitUntil(t, "half of the log is read", func() bool { return tails[0].size() > half/2 })
	c.kill(n1)
	writeLog(t, l, want[half:half+1000])
	c.makeLeader("n2")
	testenv.WaitUntil(t, "readers have what was written meanwhile", func() bool { return tails[1].size() >= half+1000 })
	writeLog(t, l, want[half+1000:])
	endLog(t, l)
	for i, x := range tails {
		if err := testenv.Receive(t, x.done); err != nil || x.text() != want || !x.message().GetComplete() {
			t.Errorf("follower %d got %d bytes of %d, %v, %v", i, x.size(), len(want), x.message(), err)
		}
	}
	if log := c.awaitCompleteLog(id); !slices.Equal(log.Holders, []string{"n2", "n3"}) {
		t.Errorf("completed as %v", log)
	}
}

// A new leader that missed the log takes it from the node that has it, not from
// the worker.
func TestNewLeaderFetchesFromAPeer(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(nil)
	n2, n3 := c.node("n2"), c.node("n3")
	n2.hang = make(chan struct{})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	l, id := w.beginLog()
	want := numberedLines(1_000_000)
	writeLog(t, l, want)
	testenv.WaitUntil(t, "n3 has the log", func() bool { return n3.statLog(keyFor(id)).Size == int64(len(want)) })
	c.kill(c.node("n1"))
	close(n2.hang)
	if size := n2.statLog(keyFor(id)).Size; size != 0 {
		t.Fatalf("n2 has %d bytes of a log that it should have missed", size)
	}
	testenv.WaitUntil(t, "n2 reaches n3", func() bool {
		// Wait for the connection, because a new leader asks its peers only once.
		return len(n2.queryLogStatuses(t.Context(), []raftnode.NodeID{"n3"}, []store.Key{keyFor(id)})) == 1
	})
	c.makeLeader("n2")
	writeLog(t, l, "the end\n")
	endLog(t, l)
	c.awaitCompleteLog(id)
	n2.readComplete(fsm.JobID(id.Job), 1, want+"the end\n")
	if n := counterValue(n2.metrics.pulled); n != float64(len(want)) {
		t.Errorf("n2 fetched %v bytes, want %d", n, len(want))
	}
	if n := counterValue(n2.metrics.in); n > 1000 {
		t.Errorf("the worker sent %v bytes again", n)
	}
}

// If the worker is gone for good, a new leader still serves the part of the log that a peer has.
func TestNewLeaderReadsWhatAPeerHas(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, numberedLines(1000))
	n2 := c.node("n2")
	testenv.WaitUntil(t, "n2 has the log", func() bool { return n2.statLog(keyFor(id)).Size == 8000 })
	w.stop()
	c.kill(c.node("n1"))
	testenv.Must(t, c.node("n3").disk.Drop(keyFor(id)))
	testenv.WaitUntil(t, "n3 reaches n2", func() bool { // the new leader asks only once
		return len(c.node("n3").queryLogStatuses(t.Context(), []raftnode.NodeID{"n2"}, []store.Key{keyFor(id)})) == 1
	})
	c.makeLeader("n3")
	got, last, err := c.node("n3").read(t.Context(), &pb.ReadLogRequest{Job: id.Job})
	if err != nil || got != numberedLines(1000) || last.GetIncompleteWhy() == "" {
		t.Errorf("read %d bytes, %v, %v", len(got), last, err)
	}
}

// A reader or a worker can arrive before the new term has started its replicators.
func TestNewLeaderAsksPeersBeforeItHasReplicators(t *testing.T) {
	t.Parallel()
	service := newCluster(t, "n1", "n2", "n3").node("n1").Service
	newTerm := &term{Service: service, layout: service.readLayout(), flows: map[store.Key]*flow{}}
	newTerm.openFlow(store.Key{Job: 1, Attempt: 1}, 1, false, 0)
	if len(newTerm.unplaced) != 1 {
		t.Error("the leader does not ask the other nodes for a log of an earlier term")
	}
}

func TestLeadershipGoesRound(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	x := followLog(t.Context(), id, func() []*node { return []*node{c.node("n3"), c.node("n1")} })
	want := numberedLines(100_000)
	i := 0
	for part := range slices.Chunk([]byte(want), len(want)/20) {
		writeLog(t, l, string(part))
		c.makeLeader([]raftnode.NodeID{"n2", "n3", "n1"}[i%3])
		i++
	}
	endLog(t, l)
	if err := testenv.Receive(t, x.done); err != nil || x.text() != want {
		t.Errorf("the follower got %d bytes of %d, %v, %v", x.size(), len(want), x.message(), err)
	}
	c.awaitCompleteLog(id)
}
