package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

func failBeforeCommand(no fsm.AttemptNo, worker string, fault pb.MachineFault) fsm.Attempt {
	outcome := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Command: pb.CommandState_COMMAND_STATE_NOT_STARTED, MachineFault: fault}
	if fault != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED {
		outcome.Kind = pb.OutcomeKind_OUTCOME_WORKER_ERROR
	}
	return fsm.Attempt{No: no, Worker: worker, Outcome: outcome, NeverStarted: true}
}

func TestNeverStartedAttemptLeavesNoBranchCopy(t *testing.T) {
	j := &fsm.Job{Submission: &fsm.Submission{Hint: "app", About: &pb.JobAbout{CacheBranch: "fix"}}}
	p := New(Policy{}, fixedHistory{fakeHints{}, Costs{}})
	p.recordOutcome(j, &fsm.Attempt{Worker: "warm", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}})
	visit := failBeforeCommand(1, "cold", pb.MachineFault_MACHINE_FAULT_UNSPECIFIED)
	p.recordOutcome(j, &visit)
	if got := p.findBranchWorker(&job{branch: branchOf(j)}); got != "warm" {
		t.Errorf("the branch's copies are on %q", got)
	}
}

func TestNeverStartedAttemptsDoNotMakeCacheFailing(t *testing.T) {
	p := New(Policy{HoldBack: true}, fixedHistory{fakeHints{}, Costs{}})
	visit := failBeforeCommand(1, "warm", pb.MachineFault_MACHINE_FAULT_NO_ACCESS)
	for id := range fsm.JobID(3) {
		p.recordOutcome(&fsm.Job{ID: id + 1, Submission: &fsm.Submission{Hint: "app"}}, &visit)
	}
	if avoided := p.lastResorts("app", nil); len(avoided) > 0 {
		t.Errorf("the next build avoids %v", avoided)
	}
}

// A job has followed a visit to a worker with an older workspace. It returns to the workspace that was used last.
func TestNeverStartedAttemptSendsWaitingJobBackToItsWorkspace(t *testing.T) {
	const hint = "weir-workspace/abc"
	hints := fakeHints{hint: {"older", "newest"}}
	p := New(Policy{Steal: true, Learn: true}, fixedHistory{hints, Costs{Cached: 1000, Uncached: 60_000, IsWorkspace: true}})
	p.Resume()
	p.Join(Worker{Name: "older", Slots: 1})
	p.AddLease(Lease{ID: 1, Worker: "older", Job: 1, Slots: 1})
	p.Join(Worker{Name: "newest", Slots: 1})
	p.Queue(Job{ID: 2, Hint: hint, Need: Need{Slots: 1}})
	if grants := p.TakeGrants(); len(grants) > 0 {
		t.Fatalf("the job does not wait for its workspace: %v", grants)
	}
	hints[hint] = []string{"newest", "older"}
	visit := failBeforeCommand(1, "older", pb.MachineFault_MACHINE_FAULT_UNSPECIFIED)
	visit.Cached = true
	p.reviewWaitsForCache(&fsm.Job{Submission: &fsm.Submission{Hint: hint}}, &visit)
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Worker != "newest" {
		t.Errorf("the grants are %v", grants)
	}
	checkIndexes(t, p)
}

func TestFailuresBeforeCommandCountOnlyUntilAnAttemptHasLackedAccess(t *testing.T) {
	const (
		noFault    = pb.MachineFault_MACHINE_FAULT_UNSPECIFIED
		noAccess   = pb.MachineFault_MACHINE_FAULT_NO_ACCESS
		brokenDisk = pb.MachineFault_MACHINE_FAULT_BROKEN_DISK
	)
	j := &fsm.Job{Submission: &fsm.Submission{}, Attempts: []fsm.Attempt{
		failBeforeCommand(1, "w1", brokenDisk),
		failBeforeCommand(2, "w2", noAccess),
		failBeforeCommand(3, "w3", noAccess),
		failBeforeCommand(4, "w4", noFault),
		{No: 5, Worker: "w5", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Command: pb.CommandState_COMMAND_STATE_FAILED}},
	}}
	for i, want := range []bool{true, true, false, false, true} {
		a := j.Attempts[i]
		if got := MayBeWorkersFault(j, a.No, a.Outcome); got != want {
			t.Errorf("attempt %d counts: %v, want %v", a.No, got, want)
		}
	}
}
