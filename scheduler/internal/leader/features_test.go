package leader

import (
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestFeaturesKeepAJobFromOlderWorkers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	old := c.connect(workerHello("old", 4))
	pulling := &pb.JobSpec{Pull: true}
	worker, release := c.leader.Suggest("p", "ci", pulling, 0)
	release(false)
	if worker != "" {
		t.Errorf("the job would start on %q with its submit", worker)
	}
	waits, plain := c.submit(pulling), c.submit(&pb.JobSpec{})
	if g := old.awaitGrant(); g.Job != uint64(plain) {
		t.Fatalf("granted job %d, want %d", g.Job, plain)
	}
	if _, why, _, err := c.explain(waits); err != nil || why != "no connected worker of the pool supports --pull: upgrade the workers" {
		t.Errorf("explained as %q, %v", why, err)
	}
	h := workerHello("new", 4)
	h.Features = jobkind.Pull.Names()
	upgraded := c.connect(h)
	if g := upgraded.awaitGrant(); g.Job != uint64(waits) {
		t.Errorf("granted job %d, want %d", g.Job, waits)
	}

	// The worker reconnects as an older release, and has never seen the lease.
	upgraded.hangUp()
	c.connect(workerHello("new", 4)).expectNothingSent()
}

// A worker of 0.12.0 falls back silently without these. Without MarksReports, for one, it shows secrets.
func TestGrantHasWhatTheLastReleaseNeeds(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	c.submit(&pb.JobSpec{})
	if g := w.awaitGrant(); !g.MarksReports || !g.ReadsFacts || !g.MovesJobs || !g.TakesLateArtifacts {
		t.Errorf("the grant is %v", g)
	}
}

func TestMissingFeaturesAreExplainedInTheWorkersWords(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	h := workerHello("mac", 4)
	h.Features = jobkind.Caches.Names()
	h.Missing = []*pb.MissingFeature{{Name: "from-a-later-release", Why: "unknown"}, {Name: "limits", Why: "no\ncgroups"}}
	c.connect(h)
	waits := c.submit(&pb.JobSpec{Limits: &pb.Limits{Pids: 9}})
	const want = `no connected worker of the pool supports --cpu, --memory or --pids: worker "mac" says: no cgroups`
	if _, why, _, err := c.explain(waits); err != nil || why != want {
		t.Errorf("explained as %q, %v", why, err)
	}
}

func TestMaxJobsLimitsAWorkerBelowItsSlots(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	h := workerHello("w", 4)
	h.Status.MaxJobs = new(uint32(1))
	w := c.connect(h)
	c.submit(&pb.JobSpec{Slots: 2})
	second := c.submit(&pb.JobSpec{})
	c.submit(&pb.JobSpec{})
	w.awaitGrant()
	w.expectNothingSent()
	w.sendToLeader(&pb.WorkerMessage{Status: &pb.WorkerStatus{Ready: true, MaxJobs: new(uint32(2))}})
	if g := w.awaitGrant(); g.Job != uint64(second) {
		t.Errorf("granted job %d, want %d", g.Job, second)
	}
	w.expectNothingSent()
}

func TestReturnedJobLosesNoAttempt(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	id := c.submit(&pb.JobSpec{})
	for range 4 { // more than the pool's attempts
		if ack := w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_EVICTED); !ack.Recorded {
			t.Fatalf("answered with %v", ack)
		}
	}
	lease := w.awaitGrant().Lease
	if ack := c.connect(workerHello("other", 1)).finish(lease, pb.OutcomeKind_OUTCOME_EVICTED); ack.Recorded {
		t.Error("a worker gave back the job of another one")
	}
	w.finish(lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	c.awaitFinished(id, pb.OutcomeKind_OUTCOME_SUCCEEDED)
	if failures := c.job(id).Failures; failures != 0 {
		t.Errorf("%d failed attempts", failures)
	}
}
