package leader

import (
	"errors"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
)

// A new leader recognises running attempts, and the job finishes normally.
func TestFailoverKeepsLeases(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 2))
	id := c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	c.stepDown()
	if err := w.awaitEnd(); !errors.Is(err, raftnode.ErrNotLeader) {
		t.Errorf("the session ended: %v", err)
	}
	if worker, _ := c.leader.Suggest("p", "ci", new(pb.JobSpec), 0); worker != "" {
		t.Errorf("without a leader, %q was suggested", worker)
	}
	if err := c.dial(workerHello("w", 2), Caller{}).awaitEnd(); !errors.Is(err, raftnode.ErrNotLeader) {
		t.Errorf("a session with a former leader: %v", err)
	}

	c.becomeLeader()
	h := workerHello("w", 2)
	h.HighestLease, h.Running = g.Lease, []*pb.RunningAttempt{{Lease: g.Lease}}
	w = c.connect(h)
	second := c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(second) {
		t.Errorf("grant: %v", g)
	}
	w.expectNothingSent()
	if a := w.finish(g.Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED); !a.Recorded {
		t.Errorf("acknowledgement: %v", a)
	}
	c.awaitFinished(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	if n := len(c.job(id).Attempts); n != 1 {
		t.Errorf("%d attempts", n)
	}
}

// A new leader distinguishes a worker that may still be reconnecting from one that is gone.
func TestWorkersAreAwaitedAfterAnElection(t *testing.T) {
	t.Parallel()
	testenv.Slow(t, "takes seconds")
	c := newCluster(t, mediumTTL)
	c.connect(workerHello("w", 1)).hangUp()
	state := func() string { return c.leader.Workers("p")[0].State }
	c.eventually("the worker is disconnected", func() bool { return state() == "disconnected" })
	c.stepDown()
	testenv.Receive(t, c.over)
	c.becomeLeader()
	if got := state(); got != statename.WorkerAwaited {
		t.Errorf("right after the election it is %s", got)
	}
	c.eventually("the worker is given up", func() bool { return state() == "disconnected" })
}

// The leader's reply about a lease depends on what the reconnecting worker reports.
func TestReconcile(t *testing.T) {
	t.Parallel()
	t.Run("it never got the grant", func(t *testing.T) {
		c, lease := newClusterWithLease(t)
		w := c.connect(workerHello("w", 1))
		if g := w.awaitGrant(); g.Lease != lease {
			t.Errorf("grant: %v", g)
		}
		w.expectNothingSent()
	})
	t.Run("it recorded the lease and lost the process", func(t *testing.T) {
		c, lease := newClusterWithLease(t)
		h := workerHello("w", 1)
		h.HighestLease, h.BootId = lease, "boot-2"
		w := c.connect(h)
		w.expectNothingSent()
		w.finish(lease, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
		if g := w.awaitGrant(); g.Job != 1 || g.Attempt != 2 {
			t.Errorf("grant: %v", g)
		}
	})
	t.Run("it runs what it may", func(t *testing.T) {
		c, lease := newClusterWithLease(t)
		h := workerHello("w", 1)
		h.HighestLease, h.Running = lease, []*pb.RunningAttempt{{Lease: lease}}
		c.connect(h).expectNothingSent()
	})
}

func TestReconcileStops(t *testing.T) {
	t.Parallel()
	t.Run("it runs what was cancelled", func(t *testing.T) {
		c, lease := newClusterWithLease(t)
		c.mustPropose(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: 1, Reason: "no"}}})
		h := workerHello("w", 1)
		h.HighestLease, h.Running = lease, []*pb.RunningAttempt{{Lease: lease}}
		if s := c.connect(h).awaitStop(); s.Lease != lease || s.Reason != pb.StopReason_STOP_CANCELLED {
			t.Errorf("stop: %v", s)
		}
	})
	t.Run("it runs what is over", func(t *testing.T) {
		c, lease := newClusterWithLease(t)
		c.mustPropose(expireLeaseCommand(fsm.LeaseID(lease), pb.OutcomeKind_OUTCOME_WORKER_LOST, "gone"))
		h := workerHello("w", 1)
		h.HighestLease, h.Running = lease, []*pb.RunningAttempt{{Lease: lease}}
		h.Exited = []uint64{lease} // otherwise the job may be granted again before the result arrives
		w := c.connect(h)
		if s := w.awaitStop(); s.Lease != lease || s.Reason != pb.StopReason_STOP_FENCED {
			t.Errorf("stop: %v", s)
		}
		if a := w.finish(lease, pb.OutcomeKind_OUTCOME_SUCCEEDED); !a.Recorded || a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("acknowledgement of a late result before the next attempt: %v", a)
		}
	})
}

// newClusterWithLease returns a cluster whose worker w holds the lease of job 1 and is disconnected.
// The lease lasts for an hour.
func newClusterWithLease(t *testing.T) (c *cluster, lease uint64) {
	c = newCluster(t, Config{LeaseTTL: time.Hour, Election: time.Millisecond, ReconnectMax: time.Millisecond})
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	lease = w.awaitGrant().Lease
	w.hangUp()
	if id != 1 {
		t.Fatalf("job %d", id)
	}
	return c, lease
}

// A worker that falls silent with its stream open gets no more jobs, and then loses its leases. Its
// later reports are refused.
func TestSilentWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	frozen := c.connect(workerHello("frozen", 2))
	id := c.submit(&pb.JobSpec{})
	g := frozen.awaitGrant()
	frozen.freeze(true)
	c.eventually("the worker is silent, or given up", func() bool { return c.leader.Workers("p")[0].State != "ready" })
	waiting := c.submit(&pb.JobSpec{})
	c.awaitLoopRound()
	if got := c.job(waiting).State; got != pb.JobState_JOB_STATE_QUEUED {
		t.Errorf("a silent worker was given a job: %v", got)
	}
	if err := frozen.awaitEnd(); err == nil || errors.Is(err, raftnode.ErrNotLeader) {
		t.Errorf("the session of a silent worker ended: %v", err)
	}
	other := c.connect(workerHello("other", 2))
	got := []uint64{other.awaitGrant().Job, other.awaitGrant().Job}
	if got[0]+got[1] != uint64(id+waiting) {
		t.Errorf("the other worker got %v", got)
	}
	first := c.job(id).Attempts[0]
	if held := time.Duration(first.Ended-first.Started) * time.Millisecond; held < shortTTL.LeaseTTL {
		t.Errorf("the lease was over after %v, it holds for %v", held, shortTTL.LeaseTTL)
	}
	h := workerHello("frozen", 2)
	h.HighestLease, h.Running = g.Lease, []*pb.RunningAttempt{{Lease: g.Lease}}
	back := c.connect(h)
	if s := back.awaitStop(); s.Lease != g.Lease || s.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("stop: %v", s)
	}
}

// A live worker that has forgotten a lease does not keep the job forever.
func TestOrphanedLease(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	lost := w.awaitGrant()
	w.updateRunning(func([]uint64) []uint64 { return nil })
	if s := w.awaitStop(); s.Lease != lost.Lease || s.Reason != pb.StopReason_STOP_FENCED {
		t.Errorf("stop: %v", s)
	}
	if g := w.awaitGrant(); g.Job != uint64(id) || g.Attempt != 2 {
		t.Errorf("grant: %v", g)
	}
}

// A worker that sends but does not read is disconnected.
func TestSlowWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	w := c.newWorker(workerHello("w", 1), Caller{})
	w.down = make(chan *pb.NodeMessage) // nobody reads
	w.start()
	go w.sendHeartbeats()
	if err := w.awaitEnd(); !errors.Is(err, errSlowWorker) {
		t.Errorf("the session ended: %v", err)
	}
}

// A worker that is silent only briefly suffers no lasting effect.
func TestSilenceEnds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, Config{LeaseTTL: 3 * time.Second, Election: time.Millisecond, ReconnectMax: time.Millisecond})
	w := c.connect(workerHello("w", 1))
	w.freeze(true)
	c.eventually("the worker is silent", func() bool { return c.leader.Workers("p")[0].State == "silent" })
	w.freeze(false)
	c.eventually("the worker is heard", func() bool { return c.leader.Workers("p")[0].State == "ready" })
	id := c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(id) {
		t.Errorf("grant: %v", g)
	}
}

// The reserved jobs and leases of a dead worker go to other workers. A job with a pending cancellation
// finishes as cancelled.
func TestDeadWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	w := c.connect(workerHello("w", 2))
	kept, cancelled := c.submit(&pb.JobSpec{}), c.submit(&pb.JobSpec{})
	w.awaitGrant()
	w.awaitGrant()
	c.mustPropose(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(cancelled)}}})
	w.hangUp()
	c.awaitFinished(cancelled, pb.OutcomeKind_OUTCOME_CANCELLED)
	other := c.connect(workerHello("other", 1))
	if g := other.awaitGrant(); g.Job != uint64(kept) || g.Attempt != 2 {
		t.Errorf("grant: %v", g)
	}
}

// When many leases would expire at once, the leader first suspects a partition. There is no other node
// here, so it waits for one more TTL and then expires them.
func TestAllWorkersDead(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	w := c.connect(workerHello("w", 3))
	for range 3 {
		c.submit(&pb.JobSpec{})
		w.awaitGrant()
	}
	w.hangUp()
	for id := range fsm.JobID(3) {
		c.eventually("the attempt is lost", func() bool { return c.job(id + 1).Attempts[0].Ended != 0 })
		a := c.job(id + 1).Attempts[0]
		if held := time.Duration(a.Ended-a.Started) * time.Millisecond; held < 2*shortTTL.LeaseTTL {
			t.Errorf("job %d: the lease was over after %v, before the second time to live was", id+1, held)
		}
	}
}

// A leader that lost events makes every worker reconnect, which restores what it missed.
func TestReload(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 2))
	c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	c.awaitLoopRound()
	c.term().reloadState()
	if err := w.awaitEnd(); err == nil {
		t.Error("the session goes on")
	}
	h := workerHello("w", 2)
	h.HighestLease, h.Running = g.Lease, []*pb.RunningAttempt{{Lease: g.Lease}}
	w = c.connect(h)
	second, third := c.submit(&pb.JobSpec{}), c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(second) {
		t.Errorf("grant: %v", g)
	}
	w.expectNothingSent()
	if got := c.job(third).State; got != pb.JobState_JOB_STATE_QUEUED {
		t.Errorf("the third job of a worker with two slots is %v", got)
	}
}

// Finished jobs are removed once they are past their pool's retention.
func TestRetention(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{KeepJobs: 2}}}})
	w := c.connect(workerHello("w", 8))
	for range 5 {
		c.submit(&pb.JobSpec{})
		w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	}
	term := c.term()
	if pause := term.trimFinishedJobs(t.Context()); pause != trimInterval {
		t.Errorf("nothing settled ten minutes ago, and yet the next trim is in %v", pause)
	}
	c.advanceTime(11 * time.Minute)
	c.eventually("trimming", func() bool { return term.trimFinishedJobs(t.Context()) == trimInterval })
	c.store.View(func(s *fsm.State) {
		if p, _ := s.Pool("p"); p.Settled != 2 {
			t.Errorf("%d finished jobs are kept, want 2", p.Settled)
		}
		if _, err := s.Job(1); !isRefusal(err, fsm.Expired) {
			t.Errorf("the oldest job: %v", err)
		}
	})
}
