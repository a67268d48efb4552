package leader

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

func (c *cluster) pauseWorker(worker, why string) {
	c.t.Helper()
	c.mustPropose(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{Pool: "p", Names: []string{worker}, Reason: why}}})
}

func (c *cluster) resumeWorker(worker string) {
	c.t.Helper()
	c.mustPropose(&pb.Command{Op: &pb.Command_PauseWorkers{PauseWorkers: &pb.PauseWorkers{Pool: "p", Names: []string{worker}, Resume: true}}})
}

func (c *cluster) pausePool(resume bool) {
	c.t.Helper()
	c.mustPropose(&pb.Command{Op: &pb.Command_PausePool{PausePool: &pb.PausePool{Name: "p", Resume: resume, Reason: "moving house"}}})
	c.awaitLoopRound()
}

// A paused worker keeps running its builds but gets no new jobs, even after a reconnect or a change
// of leader.
func TestPausedWorkerStaysPaused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 2))
	runs := c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	c.pauseWorker("w", "new disk")
	waits := c.submit(&pb.JobSpec{})
	idle := func(w *worker, when string) {
		t.Helper()
		c.awaitLoopRound()
		if worker, release := c.leader.Suggest("p", "ci", &pb.JobSpec{}, 0); worker != "" {
			t.Errorf("%s: a job would ride to %q", when, worker)
		} else {
			release(false)
		}
		if _, why, _, err := c.explain(waits); err != nil || why != `the only suitable worker, "w", is paused by an operator: new disk` {
			t.Errorf("%s: explained as %q, %v", when, why, err)
		}
		if shown := c.leader.Workers("p")[0]; shown.State != "paused" || shown.Pause.GetReason() != "new disk" {
			t.Errorf("%s: shown as %v", when, shown)
		}
		if c.job(waits).State != pb.JobState_JOB_STATE_QUEUED {
			t.Errorf("%s: it was granted", when)
		}
	}
	idle(w, "after the order")
	w.finish(g.Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	c.awaitFinished(runs, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	idle(w, "when it has nothing to do")
	w.hangUp()
	w = c.connect(workerHello("w", 2))
	idle(w, "after it connected again")
	c.stepDown()
	testenv.Receive(t, c.over)
	c.becomeLeader()
	w = c.connect(workerHello("w", 2))
	idle(w, "under the next leader")
	c.resumeWorker("w")
	if g := w.awaitGrant(); g.Job != uint64(waits) {
		t.Errorf("granted job %d, want %d", g.Job, waits)
	}
}

// A paused pool accepts jobs but starts none, on any worker.
func TestPausedPoolStartsNothing(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.pausePool(false)
	w := c.connect(workerHello("w", 2))
	var jobs []fsm.JobID
	for range 2 {
		jobs = append(jobs, c.submit(&pb.JobSpec{}))
	}
	if _, why, _, err := c.explain(jobs[0]); err != nil || why != "its pool is paused by an operator: moving house" {
		t.Errorf("explained as %q, %v", why, err)
	}
	for _, id := range jobs {
		if c.job(id).State != pb.JobState_JOB_STATE_QUEUED {
			t.Errorf("job %d was granted", id)
		}
	}
	c.pausePool(true)
	for range jobs {
		w.awaitGrant()
	}
}

// A job that is taken off its worker starts elsewhere, and the worker is told to
// kill it.
func TestEvictedJobStartsElsewhere(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	c.pauseWorker("w", "")
	c.mustPropose(expireLeaseCommand(fsm.LeaseID(g.Lease), pb.OutcomeKind_OUTCOME_EVICTED, "new disk"))
	if stop := w.awaitStop(); stop.Lease != g.Lease || stop.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("the worker was told %v", stop)
	}
	other := c.connect(workerHello("other", 1))
	if g := other.awaitGrant(); g.Job != uint64(id) || g.Attempt != 2 {
		t.Errorf("granted %v", g)
	}
	if j := c.job(id); j.Failures != 0 {
		t.Errorf("%d attempts count as failed", j.Failures)
	}
}
