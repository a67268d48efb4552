package leader

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A leaving worker is forgotten only once it has handed its job back. The job does not lose an
// attempt.
func TestLeavingWorkerIsForgotten(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	isListed := func() (ok bool) {
		c.store.View(func(s *fsm.State) { _, ok = s.Worker("p", "w") })
		return ok
	}
	id := c.submit(&pb.JobSpec{})
	lease := w.awaitGrant().Lease
	w.sendToLeader(&pb.WorkerMessage{Leave: true})
	w.sync()
	if !isListed() || w.isForgotten || w.welcome.FeatureLevel == 0 {
		t.Fatalf("with a lease: listed %v, forgotten %v, welcome %v", isListed(), w.isForgotten, w.welcome)
	}
	w.finish(lease, pb.OutcomeKind_OUTCOME_EVICTED)
	w.sendToLeader(&pb.WorkerMessage{Leave: true})
	w.await("the confirmation", func() bool { return w.isForgotten })
	if err := w.awaitEnd(); err != nil || isListed() {
		t.Errorf("the session ended with %v; listed: %v", err, isListed())
	}
	if j := c.job(id); j.State != pb.JobState_JOB_STATE_QUEUED || j.Failures != 0 {
		t.Errorf("the job is %v after %d failures", j.State, j.Failures)
	}
}
