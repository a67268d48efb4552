package leader

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A job waits, is granted and finishes. Its result is acknowledged each time it is reported.
func TestLifecycle(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	spec := &pb.JobSpec{
		Kind:        &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"true"}}},
		TimeLimitMs: 5000, CacheHint: "h",
	}
	id := c.submit(spec)
	w := c.connect(workerHello("w", 1))
	if w.welcome.LeaseTtlMs != 3_600_000 || w.welcome.HeartbeatMs != 3000 || w.welcome.ReconnectMaxMs != 100 ||
		w.welcome.Leader != "n1" || len(w.welcome.Addresses) != 1 || w.welcome.ClusterId == "" || w.welcome.Session == "" {
		t.Errorf("welcome: %v", w.welcome)
	}
	g := w.awaitGrant()
	if g.Job != uint64(id) || g.Attempt != 1 || g.Pool != "p" || g.TimeLimitMs != 5000 || g.LogLimitBytes != 256<<20 || g.Cached ||
		string(g.Spec) != string(c.job(id).Spec) || g.Lease != uint64(c.job(id).Lease) {
		t.Errorf("grant: %v", g)
	}
	for range 2 {
		a := w.finish(g.Lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
		if a.Lease != g.Lease || !a.Recorded || a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("acknowledgement: %v", a)
		}
	}
	c.awaitFinished(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)

	second := c.submit(spec)
	if g := w.awaitGrant(); g.Job != uint64(second) || !g.Cached {
		t.Errorf("second grant: %v", g)
	}
}

// An outcome that workers may not report does not leave the job running forever.
func TestFinishWithInvalidOutcome(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	if a := w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_WORKER_LOST); !a.Recorded || a.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR {
		t.Errorf("acknowledgement: %v", a)
	}
	if g := w.awaitGrant(); g.Job != uint64(id) || g.Attempt != 2 {
		t.Errorf("next grant: %v", g)
	}
}

// A suggestion holds the worker's slot until its submit is decided, and then the lease holds it. So
// the slot is never given out twice.
func TestSuggestion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 2))
	suggest := func() (string, func(bool)) {
		worker, release := c.leader.Suggest("p", "ci", new(pb.JobSpec), 0)
		return worker, release
	}
	first, release := suggest()
	second, refused := suggest()
	third, none := suggest()
	if first != "w" || second != "w" || third != "" {
		t.Fatalf("suggestions: %q, %q, %q", first, second, third)
	}
	none(false)
	refused(false)
	id := c.mustPropose(submit(&pb.JobSpec{}, first)).Job
	release(true)
	if g := w.awaitGrant(); g.Job != uint64(id) {
		t.Errorf("grant: %v", g)
	}
	later := c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); g.Job != uint64(later) {
		t.Errorf("grant: %v", g)
	}
	if worker, release := suggest(); worker != "" {
		t.Errorf("suggested %q, whose slots are taken", worker)
	} else {
		release(false)
	}
	if worker, _ := c.leader.Suggest("no such pool", "ci", new(pb.JobSpec), 0); worker != "" {
		t.Errorf("suggested %q for a pool that is not there", worker)
	}
}

// A worker gets jobs only while it reports being ready, and gets them as soon as it does.
func TestStatus(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	h := workerHello("w", 1)
	h.Status = nil
	w := c.connect(h)
	id := c.submit(&pb.JobSpec{})
	why := func(want string) {
		t.Helper()
		w.expectNothingSent()
		if _, why, _, err := c.explain(id); err != nil || !strings.Contains(why, want) {
			t.Errorf("why: %q, %v; want %q", why, err, want)
		}
	}
	why("has not reported yet that it is ready")
	w.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Why: "the disk is full"}})
	why("is not ready: the disk is full")
	w.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Ready: true, Draining: true}})
	why("is draining")
	w.sendToLeader(&pb.WorkerMessage{Status: readyStatus()})
	if g := w.awaitGrant(); g.Job != uint64(id) {
		t.Errorf("grant: %v", g)
	}
}

func TestCancel(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	running, queued := c.submit(&pb.JobSpec{}), c.submit(&pb.JobSpec{})
	g := w.awaitGrant()
	cancel := func(id fsm.JobID) {
		c.mustPropose(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(id), Reason: "not needed"}}})
	}
	cancel(queued)
	cancel(running)
	if s := w.awaitStop(); s.Lease != g.Lease || s.Reason != pb.StopReason_STOP_CANCELLED || s.Message != "not needed" {
		t.Errorf("stop: %v", s)
	}
	c.awaitFinished(queued, pb.OutcomeKind_OUTCOME_CANCELLED)
	w.finish(g.Lease, pb.OutcomeKind_OUTCOME_CANCELLED)
	c.awaitFinished(running, pb.OutcomeKind_OUTCOME_CANCELLED)
	w.expectNothingSent() // the cancelled queued job is not granted
}

// Jobs that need several slots or labels go to workers that have them.
func TestNeeds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	small := c.connect(workerHello("small", 1))
	h := workerHello("large", 4)
	h.Labels = []*pb.Label{{Name: "os", Value: "linux"}, {Name: "arch", Value: "arm64"}}
	large := c.connect(h)
	wide := c.submit(&pb.JobSpec{Slots: 4})
	if g := large.awaitGrant(); g.Job != uint64(wide) {
		t.Errorf("grant: %v", g)
	}
	labelled := c.submit(&pb.JobSpec{Labels: []*pb.Label{{Name: "arch", Value: "arm64"}}})
	small.expectNothingSent()
	if _, why, _, _ := c.explain(labelled); !strings.Contains(why, "4 of 4 slots in use") {
		t.Errorf("why: %q", why)
	}
	large.finish(uint64(c.job(wide).Lease), pb.OutcomeKind_OUTCOME_FAILED)
	if g := large.awaitGrant(); g.Job != uint64(labelled) {
		t.Errorf("grant: %v", g)
	}
	nowhere := c.submit(&pb.JobSpec{Labels: []*pb.Label{{Name: "os", Value: "plan9"}}})
	small.expectNothingSent()
	if _, why, _, _ := c.explain(nowhere); why != "no connected worker of the pool has label os=plan9" {
		t.Errorf("why: %q", why)
	}
}

func TestExplain(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	id := c.submit(&pb.JobSpec{})
	next := c.submit(&pb.JobSpec{})
	explain := func(id fsm.JobID) string {
		ahead, why, details, err := c.explain(id)
		return fmt.Sprintf("%d: %s %v %v", ahead, why, details, err)
	}
	c.awaitLoopRound()
	if got := explain(next); got != "1: no worker of the pool is connected [] <nil>" {
		t.Error(got)
	}
	w := c.connect(workerHello("w", 1))
	g := w.awaitGrant()
	if got := explain(id); got != "0: attempt 1 runs on worker w [] <nil>" {
		t.Error(got)
	}
	c.mustPropose(&pb.Command{
		Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{
			Name:   "p",
			Config: &pb.PoolConfig{BackoffMs: 3_600_000, MaxBackoffMs: 3_600_000},
		}},
	})
	w.finish(g.Lease, pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	if got := explain(id); (!strings.HasPrefix(got, "0: attempt 2 of 3 may start in 59m") && !strings.HasPrefix(got, "0: attempt 2 of 3 may start in 1h")) ||
		!strings.Contains(got, "; attempt 1 on worker w ended: worker error") {
		t.Error(got)
	}
	w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_FAILED)
	if got := explain(next); got != "0: the job has finished: failed [] <nil>" {
		t.Error(got)
	}
	if _, _, _, err := c.explain(999); !isRefusal(err, fsm.NotFound) {
		t.Errorf("a job that never was: %v", err)
	}
}

// A back-off ends on time even if no other command is applied.
func TestBackoffEnds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{BackoffMs: 300}}}})
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	first := w.awaitGrant()
	w.finish(first.Lease, pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	g := w.awaitGrant()
	j := c.job(id)
	if g.Attempt != 2 || g.Lease == first.Lease {
		t.Errorf("grant: %v", g)
	}
	if wait := j.Attempts[1].Started - j.Attempts[0].Ended; wait < 300 {
		t.Errorf("the next attempt began after %d ms, the back-off is 300", wait)
	}
}

// A pool that is made during a term knows the clients' own limits at once: nothing is
// granted that the state would refuse.
func TestNewPoolLoadsClientLimits(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	c.mustPropose(&pb.Command{Op: &pb.Command_SetClientLimit{SetClientLimit: &pb.SetClientLimit{Name: "ci", MaxRunning: 1}}})
	c.mustPropose(&pb.Command{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "new"}}})
	var jobs []fsm.JobID
	for range 2 {
		cmd := submit(&pb.JobSpec{}, "")
		cmd.GetSubmitJob().Pool = "new"
		jobs = append(jobs, c.mustPropose(cmd).Job)
	}
	h := workerHello("w", 2)
	h.Pool = "new"
	c.connect(h).awaitGrant()
	if _, why, _, err := c.explain(jobs[1]); err != nil || why != "client ci has reached its limit of 1 running job in this pool" {
		t.Errorf("explained as %q, %v", why, err)
	}
}

// A job gets the limits that its pool has when it starts, even if they were higher or absent when it
// was submitted.
func TestLimitsAreLoweredForWaitingJobs(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	limit := func(config *pb.PoolConfig) {
		c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: config}}})
	}
	w := c.connect(workerHello("w", 1))
	expect := func(timeLimit, logLimit int64) uint64 {
		t.Helper()
		g := w.awaitGrant()
		if g.TimeLimitMs != timeLimit || g.LogLimitBytes != logLimit {
			t.Errorf("job %d may run for %d ms and log %d bytes, want %d and %d", g.Job, g.TimeLimitMs, g.LogLimitBytes, timeLimit, logLimit)
		}
		return g.Lease
	}
	for range 2 {
		c.submit(&pb.JobSpec{TimeLimitMs: 7_200_000, LogLimitBytes: 1 << 30})
	}
	first := expect(7_200_000, 1<<30)
	limit(&pb.PoolConfig{TimeLimitMs: 60_000, LogLimitBytes: 1 << 20})
	w.finish(first, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	second := expect(60_000, 1<<20)
	c.submit(&pb.JobSpec{TimeLimitMs: 30_000})
	w.finish(second, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	expect(30_000, 1<<20)
}
