package leader

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

func TestFailingWorkerIsNamedAndHeldBack(t *testing.T) {
	t.Parallel()
	c, reg := newClusterWithMetrics(t, noExpiry)
	sound := c.connect(workerHello("sound", 1))
	occupySound := func() uint64 {
		c.submit(&pb.JobSpec{})
		return sound.awaitGrant().Lease
	}
	lease := occupySound()
	broken := c.connect(workerHello("broken", 2))
	var failed fsm.JobID
	failOnBroken := func() string {
		failed = c.submit(&pb.JobSpec{})
		defer c.awaitLoopRound()
		return broken.finish(broken.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_FAILED).Outcome.Message
	}
	for n := 1; n <= plan.FailingAfter; n++ {
		if message := failOnBroken(); message != "" {
			t.Errorf("failure %d has the message %q", n, message)
		}
	}
	if shown := c.leader.Worker("p", "broken"); shown.Failing.GetFailures() != 5 || shown.Blame != nil {
		t.Errorf("before a later job has succeeded, the worker is shown as %v", shown)
	}
	for range 2 { // Fill the broken worker's slots, so that the healthy worker gets the next jobs.
		c.submit(&pb.JobSpec{})
	}
	running := []uint64{broken.awaitGrant().Lease, broken.awaitGrant().Lease}
	for range 8 {
		sound.finish(lease, pb.OutcomeKind_OUTCOME_SUCCEEDED)
		lease = occupySound()
	}
	for _, lease := range running {
		broken.finish(lease, pb.OutcomeKind_OUTCOME_CANCELLED)
	}
	failOnBroken()
	if message := failOnBroken(); message != "worker broken has failed 6 attempts at work that succeeds elsewhere" {
		t.Errorf("a failure on the blamed worker has the message %q", message)
	}
	if shown := c.leader.Worker("p", "broken"); shown.State != "ready" || shown.Blame.GetFailures() != 7 || shown.Blame.HeldBack {
		t.Errorf("without the setting, the worker is shown as %v", shown)
	}

	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{HoldBack: pb.Switch_SWITCH_ON}}}})
	waits := c.submit(&pb.JobSpec{})
	broken.expectNothingSent()
	for _, id := range []fsm.JobID{failed, waits} {
		_, _, details, err := c.explain(id)
		if !slices.ContainsFunc(details, func(line string) bool {
			return strings.Contains(line, `"broken" has failed 7 attempts at work that succeeds elsewhere, and is held back`)
		}) {
			t.Errorf("job %d is explained with %q, %v", id, details, err)
		}
	}
	got := gatherMetrics(t, reg)
	for name, want := range map[string]float64{
		"weir_failures_in_a_row p broken": 7,
		"weir_failures_blamed p broken":   7,
		"weir_workers_held_back p":        1,
		"weir_slots_free p":               0,
		"weir_slots_wanted p":             4,
	} {
		if got[name] != want {
			t.Errorf("%s is %v, want %v", name, got[name], want)
		}
	}

	c.leader.ClearFailures("p", []string{"broken"})
	if g := broken.awaitGrant(); g.Job != uint64(waits) || c.leader.Worker("p", "broken").Blame != nil {
		t.Errorf("after its failures were cleared, the worker got job %d and is shown as %v", g.Job, c.leader.Worker("p", "broken"))
	}
}

func TestOlderWorkerRepeatsOnlyRepeatableJobs(t *testing.T) {
	t.Parallel()
	c, _ := newClusterWithMetrics(t, noExpiry)
	hello := workerHello("old", 2)
	hello.Features = jobkind.AllFeatures.Names()
	w := c.connect(hello)
	for _, spec := range []*pb.JobSpec{{Reopens: 1}, {}} {
		id := c.submit(spec)
		reported := &pb.Outcome{
			Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Message: "the build failed (the program exited with code 7), and the health command fails: no",
		}
		w.sendToLeader(&pb.WorkerMessage{Finished: []*pb.FinishedAttempt{{Lease: w.awaitGrant().Lease, Outcome: reported}}})
		c.eventually("the attempt to end", func() bool { return c.job(id).Attempts[0].Outcome != nil })
		if hasFailed := c.job(id).Outcome.GetKind() == pb.OutcomeKind_OUTCOME_FAILED; hasFailed != (spec.Reopens != 0) {
			t.Errorf("the job %v has the outcome %v", spec, c.job(id).Outcome)
		}
	}
}
