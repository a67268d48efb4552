//go:build linux

package buildlog

import (
	"crypto/sha256"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/api"
	"github.com/weirbuild/weir/workerd/spool"
)

func readRequest(id spool.ID) *pb.ReadLogRequest {
	return &pb.ReadLogRequest{Job: id.Job, Attempt: id.Attempt}
}

// refusalKind returns the kind of refusal in err, whether err is local or from another node.
func refusalKind(err error) string {
	if r, ok := errors.AsType[*fsm.Refusal](err); ok {
		return string(r.Kind)
	}
	if status.Code(api.Status(err)) == codes.Unavailable {
		return "unavailable"
	}
	return status.Code(err).String()
}

// An incomplete log never ends as if it were complete, on any node.
func TestIncompleteLogSaysWhoHasTheRest(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "so far\n")
	testenv.WaitUntil(t, "the leader has it", func() bool { return c.node("n1").statLog(keyFor(id)).Size == 7 })
	c.setLiveness(Liveness{Known: true, Ago: 12 * time.Second})
	for _, n := range c.runningNodes() {
		got, last, err := n.read(t.Context(), readRequest(id))
		if err != nil || got != "so far\n" || last.GetComplete() {
			t.Fatalf("%s: %q, %v, %v", n.id, got, last, err)
		}
		want := "attempt 1 is still running; worker w of pool p holds the rest; it was last heard from 12s ago"
		if last.IncompleteWhy != want {
			t.Errorf("%s says %q, want %q", n.id, last.IncompleteWhy, want)
		}
	}
}

// A reader that follows is told about a pause, and keeps waiting. The log continues when the worker
// comes back.
func TestFollowNotesAPause(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "one\n")
	x := followLog(t.Context(), id, func() []*node { return []*node{c.node("n2")} })
	testenv.WaitUntil(t, "the follower has the first line", func() bool { return x.size() == 4 })
	w.stop()
	c.setLiveness(Liveness{Known: true, Ago: 5 * time.Second})
	testenv.WaitUntil(t, "a note", func() bool { return x.message().GetNote() != "" })
	if note := x.message().Note; !strings.Contains(note, "worker w of pool p") || !strings.Contains(note, "last heard from 5s ago") {
		t.Errorf("note %q", note)
	}
	c.setLiveness(Liveness{Known: true, Connected: true})
	c.startShipping(w.spool)
	writeLog(t, l, "two\n")
	endLog(t, l)
	if err := <-x.done; err != nil || x.text() != "one\ntwo\n" || !x.message().Complete {
		t.Errorf("%q, %v, %v", x.text(), x.message(), err)
	}
}

// The attempt was lost with its worker, permanently: the log stays readable, and
// followers are told that it is not complete.
func TestLogOfALostWorker(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "last words\n")
	testenv.WaitUntil(t, "the leader has it", func() bool { return c.node("n1").statLog(keyFor(id)).Size == 11 })
	w.stop()
	c.setLiveness(Liveness{Known: true, Ago: time.Minute})
	x := followLog(t.Context(), id, func() []*node { return []*node{c.node("n3")} })
	c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: id.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_LOST}}})
	if err := <-x.done; err != nil || x.text() != "last words\n" || x.message().Complete {
		t.Fatalf("%q, %v, %v", x.text(), x.message(), err)
	}
	if why := x.message().IncompleteWhy; !strings.Contains(why, "attempt 1 has ended; worker w of pool p holds the rest") {
		t.Errorf("why %q", why)
	}
}

// Once a worker is forgotten, or another machine has taken its name, its incomplete logs are final.
// Readers do not wait, even if some worker is connected under that name.
func TestLogOfAForgottenWorker(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "last words\n")
	testenv.WaitUntil(t, "the leader has it", func() bool { return c.node("n1").statLog(keyFor(id)).Size == 11 })
	w.stop()
	c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: id.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_REVOKED}}})
	c.setLiveness(Liveness{Known: true, Ago: 12 * time.Second})
	says := func(want string) {
		t.Helper()
		x := followLog(t.Context(), id, func() []*node { return []*node{c.node("n3")} })
		if err := <-x.done; err != nil || x.text() != "last words\n" || !strings.Contains(x.message().IncompleteWhy, want) {
			t.Errorf("%q, %v, %v; want it to say %q", x.text(), x.message(), err, want)
		}
	}
	says("it was last heard from 12s ago; its capability was revoked: start it with another one")
	c.setLiveness(Liveness{Known: true, Connected: true})
	key := sha256.Sum256([]byte("another machine's"))
	c.propose(&pb.Command{Op: &pb.Command_RegisterWorker{RegisterWorker: &pb.RegisterWorker{
		Pool: "p", Name: "w", KeySha256: key[:], Slots: 1, Replace: true,
	}}})
	says("is lost: worker w of pool p is now another machine")
	c.propose(&pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: "p", Name: "w"}}})
	says("is lost: worker w of pool p was forgotten")
}

// A connected worker may never offer the log of a finished attempt, for example because its disk
// was full. Readers must not wait forever.
func TestLogThatItsWorkerDoesNotOffer(t *testing.T) {
	t.Parallel()
	c, _ := startCluster(t, "n1", "n2", "n3")
	id := c.startJob()
	c.finishAttempt(id, pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	c.setLiveness(Liveness{Known: true, Connected: true})
	n := c.node("n1")
	n.intervals.offer = 50 * time.Millisecond
	x := followLog(t.Context(), id, func() []*node { return []*node{n} })
	if err := <-x.done; err != nil || !strings.Contains(x.message().IncompleteWhy, "the nodes have not stored it: see 'weir status'") {
		t.Errorf("%v, %v", x.message(), err)
	}
}

// A worker that comes back delivers the log of an attempt that is over.
func TestLateLogIsCompleted(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "before\n")
	testenv.WaitUntil(t, "the leader has it", func() bool { return c.node("n1").statLog(keyFor(id)).Size == 7 })
	w.stop()
	c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: id.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_LOST}}})
	writeLog(t, l, "after\n")
	endLog(t, l)
	c.startShipping(w.spool)
	c.awaitCompleteLog(id)
	c.node("n2").readComplete(fsm.JobID(id.Job), 1, "before\nafter\n")
}

func TestOffsets(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	writeLog(t, l, "0123456789")
	read := func(offset int64) (string, *pb.LogData, error) {
		req := readRequest(id)
		req.Offset = offset
		return c.node("n2").read(t.Context(), req)
	}
	testenv.WaitUntil(t, "the leader has it", func() bool { return c.node("n1").statLog(keyFor(id)).Size == 10 })
	check := func(state string) {
		for offset, want := range map[int64]string{0: "0123456789", 4: "456789", 10: "", -3: "789", -10: "0123456789", -99: "0123456789"} {
			if got, _, err := read(offset); err != nil || got != want {
				t.Errorf("%s, from %d: %q, %v", state, offset, got, err)
			}
		}
	}
	check("growing")
	endLog(t, l)
	c.awaitCompleteLog(id)
	check("sealed")
	if _, _, err := read(11); refusalKind(err) != "invalid" {
		t.Errorf("beyond the end: %v", err)
	}
}

func TestJobsWithoutALog(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	_, id := w.beginLog()
	n := c.node("n1")
	if _, _, err := n.read(t.Context(), &pb.ReadLogRequest{Job: 99}); refusalKind(err) != "not_found" {
		t.Errorf("a job that never was: %v", err)
	}
	if _, _, err := n.read(t.Context(), &pb.ReadLogRequest{Job: id.Job, Attempt: 2}); refusalKind(err) != "not_found" {
		t.Errorf("an attempt that never was: %v", err)
	}
	waiting := c.submitWaitingJob()
	if _, last, err := n.read(t.Context(), &pb.ReadLogRequest{Job: waiting}); err != nil || !strings.Contains(last.GetIncompleteWhy(), "has not started") {
		t.Errorf("a waiting job: %v, %v", last, err)
	}
	x := followLog(t.Context(), spool.ID{Job: waiting}, func() []*node { return []*node{c.node("n2")} })
	c.propose(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: waiting}}})
	if err := <-x.done; err != nil || !strings.Contains(x.message().GetIncompleteWhy(), "never ran") {
		t.Errorf("a cancelled job: %v, %v", x.message(), err)
	}
}

func TestFollowBeforeTheStart(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	waiting := c.submitWaitingJob()
	x := followLog(t.Context(), spool.ID{Job: waiting}, func() []*node { return []*node{c.node("n2")} })
	r := c.propose(&pb.Command{Op: &pb.Command_GrantLease{GrantLease: &pb.GrantLease{Job: waiting, Worker: "w"}}})
	l, err := w.spool.Create(spool.ID{Lease: uint64(r.Lease), Job: waiting, Attempt: 1})
	testenv.Must(t, err)
	writeLog(t, l, "begun\n")
	endLog(t, l)
	if err := <-x.done; err != nil || x.text() != "begun\n" || !x.message().Complete {
		t.Errorf("%q, %v, %v", x.text(), x.message(), err)
	}
}

func TestNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, w := startMemoryCluster(t, "n1", "n2", "n3")
		_, id := w.beginLog()
		c.kill(c.node("n1"))
		begun := time.Now()
		_, _, err := c.node("n2").read(t.Context(), readRequest(id))
		if took := time.Since(begun); refusalKind(err) != "unavailable" || took < readWait || took >= followWait {
			t.Errorf("without a leader, after %v: %v", took, err)
		}
	})
}

func TestPassedOnReadGoesNoFurther(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	_, id := w.beginLog()
	req := readRequest(id)
	req.PassedOn = true
	if _, _, err := c.node("n2").read(t.Context(), req); refusalKind(err) != "unavailable" {
		t.Errorf("passed on to a node that does not lead: %v", err)
	}
}

// If a holder goes away in the middle of a read, another holder continues at the next byte.
func TestReadFromTheHolderThatIsLeft(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	want := numberedLines(200_000)
	writeLog(t, l, want)
	endLog(t, l)
	log := c.awaitCompleteLog(id)
	n4, got := c.start("n4", t.TempDir()), ""
	err := n4.Read(t.Context(), readRequest(id), func(d *pb.LogData) error {
		got += string(d.Data)
		if len(got) > 300_000 {
			if n := c.findRunningNode(log.Holders[0]); n != nil {
				c.kill(n)
			}
		}
		return nil
	})
	if err != nil || got != want {
		t.Errorf("with %s gone: %d bytes of %d, %v", log.Holders[0], len(got), len(want), err)
	}
	n4.readComplete(fsm.JobID(id.Job), 1, want)
}

// A holder that hangs, with its connection alive, is passed over.
func TestReadPassesASilentHolderOver(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	l, id := w.beginLog()
	want := numberedLines(1000)
	writeLog(t, l, want)
	endLog(t, l)
	log := c.awaitCompleteLog(id)
	c.findRunningNode(log.Holders[0]).mute.Store(true) // Mute the holder before the new node can copy the log from it.
	began := time.Now()
	c.start("n4", t.TempDir()).readComplete(fsm.JobID(id.Job), 1, want)
	if took := time.Since(began); took < timelimit.LogRead.At(0) {
		t.Errorf("it took %v: nobody has waited for %s, which is silent", took, log.Holders[0])
	}
}

// A node whose term has just ended must not report a worker as silent, because workers no longer
// talk to that node.
func TestTermEndIsNotWorkerSilence(t *testing.T) {
	t.Parallel()
	c, w := startCluster(t, "n1", "n2", "n3")
	_, id := w.beginLog()
	c.propose(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: id.Lease, Why: pb.OutcomeKind_OUTCOME_WORKER_LOST}}})
	n := c.node("n1")
	term := n.currentTerm()
	term.since = time.Now().Add(-time.Hour)
	c.setLiveness(Liveness{}) // what package leader reports after the term has ended
	var output *pb.LogData
	r := &reader{Service: n.Service, job: fsm.JobID(id.Job), attempt: 1, to: func(d *pb.LogData) error { output = d; return nil }}
	a, ok := r.incompleteAttempt()
	if !ok {
		t.Fatal("the log is complete")
	}
	if done, err := r.explainPause(term, "p", a); !done || err != nil || output.GetIncompleteWhy() == "" {
		t.Fatalf("the leader says %v, %v: this test proves nothing", output, err)
	}
	output = nil
	n.resign()
	if done, err := r.explainPause(term, "p", a); done || err != nil || output != nil {
		t.Errorf("after its term it says %v, %v", output, err)
	}
}
