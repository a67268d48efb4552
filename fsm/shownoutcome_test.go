package fsm_test

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Users see plain wording, while the state keeps the bytes that every version stores.
func TestShownOutcomes(t *testing.T) {
	grant, worker := fsmtest.Grant(1, "w1"), fsmtest.Holder("linux", "w1")
	lost := fsmtest.Expire(1, pb.OutcomeKind_OUTCOME_WORKER_LOST, "silent")
	broken := fsmtest.Finish(2, worker, pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	limit := fsmtest.Finish(1, worker, pb.OutcomeKind_OUTCOME_TIMED_OUT)
	limit.GetFinishAttempt().Outcome.Message = "time limit of 1s reached"
	afterBackoff, afterWaitLimit := fsmtest.At(2000, fsmtest.Tick()), fsmtest.At(20_000, fsmtest.Tick())
	for _, c := range []struct {
		commands     []*pb.Command
		message, old string
	}{
		{[]*pb.Command{afterWaitLimit}, "did not start within its wait limit of 5s", "no worker took it within 5s, its limit on waiting"},
		{[]*pb.Command{grant, lost, afterBackoff, afterWaitLimit},
			"did not start again within its wait limit of 5s, after attempt 1 on worker w1 ended: worker lost (silent)",
			"no worker took it within 5s, its limit on waiting; attempt 1 on worker w1 ended as worker lost"},
		{[]*pb.Command{grant, lost, afterBackoff, grant, broken},
			"no attempts left: attempt 1 on worker w1 ended: worker lost (silent); attempt 2 on worker w1 ended: worker error",
			"no attempt brought a result: 1 on w1: worker lost (silent); 2 on w1: worker error"},
		{[]*pb.Command{grant, limit}, "time limit of 1s reached", "time limit of 1s reached"},
	} {
		s := stateWithWorker(t, &pb.PoolConfig{Attempts: 2, BackoffMs: 1000, WaitLimitMs: 5000})
		fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", ""))
		for _, command := range c.commands {
			fsmtest.Apply(t, s, command)
		}
		j, err := s.Job(1)
		testenv.Must(t, err)
		shown := fsm.JobPB(j, false).Outcome
		if shown.Message != c.message || shown.Kind != j.Outcome.Kind || j.Outcome.Message != c.old {
			t.Errorf("shown %v, stored %v", shown, j.Outcome)
		}
	}
}

// startDeployment returns a state in which an at-most-once job has lease 1.
func startDeployment(t *testing.T, level uint32) *fsm.State {
	s := stateWithWorker(t, &pb.PoolConfig{})
	fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
	submit := fsmtest.Submit("alice", "linux", "")
	submit.GetSubmitJob().AtMostOnce = true
	fsmtest.Apply(t, s, submit)
	fsmtest.Apply(t, s, fsmtest.Grant(1, "w1"))
	return s
}

// reportDeployment applies the worker's report on lease 1, and returns the job's outcome as users see it.
func reportDeployment(t *testing.T, s *fsm.State, o *pb.Outcome) *pb.Outcome {
	report := fsmtest.Finish(1, fsmtest.Holder("linux", "w1"), o.Kind)
	report.GetFinishAttempt().Outcome, report.GetFinishAttempt().Facts = o, &pb.FinishFacts{}
	fsmtest.Apply(t, s, report)
	j, err := s.Job(1)
	testenv.Must(t, err)
	return fsm.JobPB(j, false).Outcome
}

func TestShownOutcomeOfUndeliveredDeploymentHasMeasurements(t *testing.T) {
	shown := reportDeployment(t, startDeployment(t, fsm.FeatureLevel), &pb.Outcome{
		Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Command: pb.CommandState_COMMAND_STATE_SUCCEEDED,
		Phases: []*pb.Phase{{Name: "command", DurationMs: 5}}, Usage: &pb.Usage{CpuMs: 3},
	})
	if shown.Kind != pb.OutcomeKind_OUTCOME_WORKER_ERROR || len(shown.Phases) != 1 || shown.Usage == nil {
		t.Errorf("shown is %v", shown)
	}
}

func TestShownOutcomeOfStoppedDeployment(t *testing.T) {
	for _, isLate := range []bool{false, true} {
		s := startDeployment(t, fsm.StoppedLevel)
		if isLate {
			fsmtest.Apply(t, s, fsmtest.Expire(1, pb.OutcomeKind_OUTCOME_WORKER_LOST, "silent"))
		}
		shown := reportDeployment(t, s, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Command: pb.CommandState_COMMAND_STATE_STOPPED})
		if shown.GetKind() != pb.OutcomeKind_OUTCOME_LOST || !strings.Contains(shown.GetMessage(), "stopped while it ran") {
			t.Errorf("late: %v; shown is %v", isLate, shown)
		}
	}
}
