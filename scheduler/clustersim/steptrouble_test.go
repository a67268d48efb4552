//go:build linux

package clustersim

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// In these stages, a later step of a CI job has its workspace on the victim.

func TestScenarioLaterStepWaitsForItsPausedWorker(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) { t.pauseWorkerOfStep(stepWorkerWait + 10*time.Second) })
}

func TestScenarioLaterStepWaitsForItsWorkersRestart(t *testing.T) {
	tellOfWorkerTrouble(t, func(t *workerTrouble) { t.restartWorkerOfStep(stepWorkerWait - 20*time.Second) })
}

func TestScenarioLaterStepEndsWithoutItsWorker(t *testing.T) {
	tellOfWorkerTrouble(t, (*workerTrouble).loseWorkerOfStep)
}

func (t *workerTrouble) holdUpLaterStep() {
	switch pick(t.dice, "pause", "restart", "restart", "lose") {
	case "pause":
		t.pauseWorkerOfStep(t.dice.upTo(2 * t.ttl))
	case "restart":
		t.restartWorkerOfStep(t.dice.upTo(stepWorkerWait / 2))
	case "lose":
		t.loseWorkerOfStep()
	}
}

func (t *workerTrouble) pauseWorkerOfStep(during time.Duration) {
	t.isIdle = true
	unpause := t.pauseWorkers(t.victim)
	j := t.submitLaterStep()
	t.sleep(during)
	unpause()
	t.expectStep(j, pb.OutcomeKind_OUTCOME_SUCCEEDED)
}

func (t *workerTrouble) restartWorkerOfStep(away time.Duration) {
	t.isIdle = true
	down := t.beginOnVictim("worker-kill")
	t.sleep(t.beats(2))
	j := t.submitLaterStep()
	t.sleep(away)
	down.end()
	t.expectStep(j, pb.OutcomeKind_OUTCOME_SUCCEEDED)
}

func (t *workerTrouble) loseWorkerOfStep() {
	t.isIdle = true
	t.beginOnVictim(pick(t.dice, "worker-kill", "worker-power"))
	t.expectStep(t.submitLaterStep(), pb.OutcomeKind_OUTCOME_CANCELLED)
}

func (t *workerTrouble) submitLaterStep() *job {
	spec, upload := newSpec(t.beats(0.5), false), t.level.commitChange(t.dice)
	upload.borrows = false
	spec.CiRun = &pb.CIRun{}
	spec.KeptOn = t.victim.name
	spec.Workspace = &pb.Workspace{Id: strings.Repeat("0", 32), Command: 2, Rules: &pb.SharingRules{IsStep: true, Previous: 1}}
	return t.submit(spec, upload)
}

// expectStep waits for a later step to end, and checks that no other worker has got it.
func (t *workerTrouble) expectStep(j *job, want pb.OutcomeKind) {
	t.awaitJobs(stepWorkerWait + 5*t.ttl + t.contactLimit())
	if j.isRefused() { // the pool was at a limit
		return
	}
	if got := j.result.GetOutcome(); got.GetKind() != want {
		t.report("step-ends-wrongly", "job %v has %v, want %v", j.id, got, want)
	}
	for _, a := range j.result.GetAttempts() {
		if a.Worker != t.victim.name {
			t.report("step-strays", "job %v was granted to %s, and its workspace is on %s", j.id, a.Worker, t.victim.name)
		}
	}
}
