//go:build linux

package buildlog

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/logship"
	"github.com/weirbuild/weir/workerd/spool"
)

// openLogStream opens a log stream to the leader by hand.
func (c *cluster) openLogStream(hello *pb.LogHello) logship.Stream {
	c.t.Helper()
	s, _, err := c.dial(c.t.Context())
	testenv.Must(c.t, err)
	testenv.Must(c.t, s.Send(&pb.LogUp{Hello: hello}))
	return s
}

// offerLog offers a log and returns the first answer.
func offerLog(t *testing.T, s logship.Stream, o *pb.LogOffer) *pb.LogAck {
	t.Helper()
	testenv.Must(t, s.Send(&pb.LogUp{Offers: []*pb.LogOffer{o}}))
	down, err := s.Recv()
	testenv.Must(t, err)
	return down.Acks[0]
}

func TestOnlyTheHolderShips(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	_, id := w.beginLog()
	offer := &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt}
	hellos := map[string]*pb.LogHello{
		"another name": {Pool: "p", Name: "v", InstanceKey: []byte(instanceKey)},
		"another pool": {Pool: "q", Name: "w", InstanceKey: []byte(instanceKey)},
		"another key":  {Pool: "p", Name: "w", InstanceKey: []byte("guessed")},
	}
	for name, hello := range hellos {
		if a := offerLog(t, c.openLogStream(hello), offer); !a.Refused || !strings.Contains(a.Why, "belongs to worker w of pool p") {
			t.Errorf("%s: %v", name, a)
		}
	}
	own := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
	for name, o := range map[string]*pb.LogOffer{
		"another job":     {Lease: id.Lease, Job: id.Job + 1, Attempt: 1},
		"another attempt": {Lease: id.Lease, Job: id.Job, Attempt: 2},
		"no such lease":   {Lease: id.Lease + 1, Job: id.Job, Attempt: 1},
	} {
		if a := offerLog(t, own, o); !a.Refused {
			t.Errorf("%s: %v", name, a)
		}
	}
	if a := offerLog(t, own, offer); a.Refused || a.Want != 0 {
		t.Errorf("its own log: %v", a)
	}
}

func TestCompleteLogIsNeverOverwritten(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "the truth\n")
	endLog(t, l)
	c.awaitCompleteLog(id)
	s := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
	if a := offerLog(t, s, &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt}); !a.Sealed {
		t.Errorf("offered again: %v", a)
	}
	testenv.Must(t, s.Send(&pb.LogUp{Chunks: []*pb.LogChunk{{Lease: id.Lease, Data: []byte("a lie"), End: &pb.LogEnd{Bytes: 5}}}}))
	c.shipCompleteLogs(w, 1, 100) // by the time these are complete, the leader has seen the chunk
	for _, n := range c.runningNodes() {
		n.readComplete(fsm.JobID(id.Job), 1, "the truth\n")
	}
}

func TestLogOverItsLimitIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(&pb.PoolConfig{LogLimitBytes: 1 << 20})
	c.makeLeader("n1")
	w := c.startShipping(spool.Memory(room))
	within, id := w.beginLog()
	writeLog(t, within, strings.Repeat("x", 1<<20+100)) // the 100 extra bytes stand for the truncation notice
	endLog(t, within)
	c.awaitCompleteLog(id)
	over, id := w.beginLog()
	writeLog(t, over, strings.Repeat("x", 1<<20+limitSlack+1))
	testenv.Must(t, w.spool.WaitEmpty(t.Context()))
	got, last, err := c.node("n2").read(t.Context(), readRequest(id))
	if err != nil || len(got) > 1<<20+limitSlack || last.GetIncompleteWhy() == "" {
		t.Errorf("read %d bytes, %v, %v", len(got), last, err)
	}
}

// If a stored copy differs from the worker's log, the copy is replaced. The wrong copy may be on
// the leader, on a peer, or on all nodes.
func TestDifferingCopies(t *testing.T) {
	t.Parallel()
	for _, wrong := range [][]string{{"n1"}, {"n2"}, {"n2", "n3"}, {"n1", "n2", "n3"}} {
		t.Run(strings.Join(wrong, "+"), func(t *testing.T) {
			c := newCluster(t, "n1", "n2", "n3")
			c.createPoolAndWorker(nil)
			w := &worker{c: c, spool: spool.Memory(room)}
			l, id := w.beginLog()
			for _, n := range wrong {
				if _, err := c.findRunningNode(n).disk.Append(keyFor(id), 0, []byte("other bytes")); err != nil {
					t.Fatal(err)
				}
			}
			c.makeLeader("n1")
			c.startShipping(w.spool)
			want := numberedLines(50_000)
			writeLog(t, l, want)
			endLog(t, l)
			log := c.awaitCompleteLog(id)
			for _, holder := range log.Holders {
				if got := c.findRunningNode(holder).storedLog(keyFor(id)); got != want {
					t.Errorf("%s holds other bytes", holder)
				}
			}
			for _, n := range c.runningNodes() {
				n.readComplete(fsm.JobID(id.Job), 1, want)
			}
		})
	}
}

// If the leader's disk loses unsynced bytes, the worker may resend different bytes. Peers trust the
// leader's digest, so they must not keep the earlier bytes.
func TestBytesThatWereTakenBack(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, "n1", "n2", "n3")
	id := c.startJob()
	s := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
	offerLog(t, s, &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt})
	send := func(chunk *pb.LogChunk) {
		t.Helper()
		chunk.Lease = id.Lease
		testenv.Must(t, s.Send(&pb.LogUp{Chunks: []*pb.LogChunk{chunk}}))
	}
	send(&pb.LogChunk{Data: []byte("first, then")})
	for _, n := range c.runningNodes() {
		testenv.WaitUntil(t, "bytes on "+string(n.id), func() bool { return n.storedLog(keyFor(id)) == "first, then" })
	}
	testenv.Must(t, c.findRunningNode(string(c.leaderID())).disk.Drop(keyFor(id)))
	send(&pb.LogChunk{Offset: 11, Data: []byte(" more")})
	for resent := false; !resent; {
		down, err := s.Recv()
		testenv.Must(t, err)
		resent = slices.ContainsFunc(down.Acks, func(a *pb.LogAck) bool { return a.Resend && a.Want == 0 })
	}
	const want = "other bytes"
	sum := sha256.Sum256([]byte(want))
	send(&pb.LogChunk{Data: []byte(want), End: &pb.LogEnd{Bytes: int64(len(want)), Sha256: sum[:]}})
	for _, holder := range c.awaitCompleteLog(id).Holders {
		if got := c.findRunningNode(holder).storedLog(keyFor(id)); got != want {
			t.Errorf("%s holds %q", holder, got)
		}
	}
}

// A worker reconnects while the leader is still storing a mismatching chunk from the old stream.
// That chunk's failure must not affect what the new stream has sent since.
func TestOldStreamDoesNotCorruptLog(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "n1", "n2", "n3")
	c.createPoolAndWorker(nil)
	hang, n := make(chan struct{}), c.node("n1")
	c.node("n2").hang, c.node("n3").hang = hang, hang // No log completes until hang is closed.
	c.makeLeader("n1")
	id := c.startJob()
	hello := &pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)}
	offer := &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt}
	send := func(s logship.Stream, chunk *pb.LogChunk) {
		t.Helper()
		testenv.Must(t, s.Send(&pb.LogUp{Chunks: []*pb.LogChunk{chunk}}))
	}
	slow, goOn := make(chan struct{}), make(chan struct{})
	wait := func() { close(slow); <-goOn }
	old := c.openLogStream(hello)
	offerLog(t, old, offer)
	n.put.Store(&wait)
	send(old, &pb.LogChunk{Lease: id.Lease, Offset: 100, Data: []byte("behind a gap")})
	testenv.Receive(t, slow)

	const text = "all of it"
	sum := sha256.Sum256([]byte(text))
	young := c.openLogStream(hello)
	offerLog(t, young, offer)
	send(young, &pb.LogChunk{Lease: id.Lease, Data: []byte(text), End: &pb.LogEnd{Bytes: int64(len(text)), Sha256: sum[:]}})
	testenv.WaitUntil(t, "the leader has it", func() bool { return n.statLog(keyFor(id)).Complete })
	close(goOn)
	offerLog(t, old, &pb.LogOffer{Lease: id.Lease + 1}) // answered only after the old chunk has been handled
	close(hang)
	if log := c.awaitCompleteLog(id); log.GetBytes() != int64(len(text)) {
		t.Errorf("completed as %v", log)
	}
}

// If a worker's end marker never matches the log's bytes, the log is refused and stays incomplete.
// The network can deliver an offer long after the worker has given up its stream, and has offered the log on a new one.
func TestLateOfferDoesNotStallLog(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	abandoned := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
	l, id := w.beginLog()
	offer := &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt}
	writeLog(t, l, "first\n")
	testenv.WaitUntil(t, "the leader has the first line", func() bool {
		return slices.ContainsFunc(c.runningNodes(), func(n *node) bool { return n.statLog(keyFor(id)).Size > 0 })
	})
	offerLog(t, abandoned, offer)
	testenv.Must(t, abandoned.CloseSend())
	writeLog(t, l, "second\n")
	endLog(t, l)
	if log := c.awaitCompleteLog(id); log.Bytes != int64(len("first\nsecond\n")) {
		t.Errorf("the complete log has %d bytes", log.Bytes)
	}
}

func TestWrongDigest(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, "n1", "n2", "n3")
	id := c.startJob()
	s := c.openLogStream(&pb.LogHello{Pool: "p", Name: "w", InstanceKey: []byte(instanceKey)})
	offerLog(t, s, &pb.LogOffer{Lease: id.Lease, Job: id.Job, Attempt: id.Attempt})
	resends := 0
	for refused := false; !refused; {
		chunk := &pb.LogChunk{Lease: id.Lease, Data: []byte("abc"), End: &pb.LogEnd{Bytes: 3, Sha256: make([]byte, 32)}}
		testenv.Must(t, s.Send(&pb.LogUp{Chunks: []*pb.LogChunk{chunk}}))
		for resent := false; !resent && !refused; {
			down, err := s.Recv()
			testenv.Must(t, err)
			resent = slices.ContainsFunc(down.Acks, func(a *pb.LogAck) bool { return a.Resend })
			refused = slices.ContainsFunc(down.Acks, func(a *pb.LogAck) bool { return a.Refused })
			if resent {
				resends++
			}
		}
	}
	if resends != 1 || c.logInfo(id) != nil {
		t.Errorf("asked again %d times, completed as %v", resends, c.logInfo(id))
	}
}

func TestShipNeedsTheLeader(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, "n1", "n2", "n3")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s, hello, err := c.dial(ctx)
	testenv.Must(t, err)
	testenv.Must(t, s.Send(&pb.LogUp{Hello: hello}))
	c.makeLeader("n2")
	if _, err := s.Recv(); refusalKind(err) != "unavailable" {
		t.Errorf("after the term: %v", err)
	}
}
