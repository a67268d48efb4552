package leader

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func cancelCommand(id fsm.JobID) *pb.Command {
	return &pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(id), Reason: "not needed"}}}
}

func TestStopsAreRepeatedWhileTheWorkerRunsTheLease(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	lease := w.awaitGrant().Lease
	awaitRepeats := func(reason pb.StopReason) {
		for range 3 {
			clear(w.lastStops)
			w.await(reason.String(), func() bool { return w.lastStops[lease] == reason })
		}
	}
	c.mustPropose(cancelCommand(id))
	awaitRepeats(pb.StopReason_STOP_CANCELLED)
	c.mustPropose(expireLeaseCommand(fsm.LeaseID(lease), pb.OutcomeKind_OUTCOME_EVICTED, "evicted"))
	awaitRepeats(pb.StopReason_STOP_FENCED)
}

func TestGrantOfCancelledJobIsNotSentAgain(t *testing.T) {
	t.Parallel()
	c, _ := newClusterWithLease(t)
	c.mustPropose(cancelCommand(1))
	c.awaitLoopRound()
	w := c.dial(workerHello("w", 1), Caller{})
	w.await("a welcome", func() bool { return w.welcome != nil })
	testenv.WaitUntil(t, "the grant is withheld", func() bool {
		s, _ := c.term().findSession("p", "w")
		s.term.mu.Lock()
		defer s.term.mu.Unlock()
		return len(s.undelivered) == 1
	})
	if !c.job(1).Running() {
		t.Error("a hello alone has ended the attempt, although it may be older than the grant")
	}
	w.expectNothingSent()
	c.awaitFinished(1, pb.OutcomeKind_OUTCOME_CANCELLED)
}

func TestGrantIsWithheldIfItsCancellationOvertakesIt(t *testing.T) {
	t.Parallel()
	arrivals, config := make(chan Arrival, 2), noExpiry
	config.Arrived = func(a Arrival) { arrivals <- a }
	c := newCluster(t, config)
	w := c.connect(workerHello("w", 1))
	testenv.Receive(t, arrivals)

	term := c.term()
	term.mu.Lock() // the event loop acts only after both commands
	granted := c.mustPropose(submit(&pb.JobSpec{}, "w"))
	c.mustPropose(cancelCommand(granted.Job))
	term.mu.Unlock()

	c.awaitFinished(granted.Job, pb.OutcomeKind_OUTCOME_CANCELLED)
	if a := testenv.Receive(t, arrivals); !slices.Equal(a.Disowned, []fsm.LeaseID{granted.Lease}) {
		t.Errorf("the log service is told %+v", a)
	}
	next := c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(next) {
		t.Errorf("the worker got %v", g)
	}
}
