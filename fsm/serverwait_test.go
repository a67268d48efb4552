package fsm_test

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

func TestServerWaitIsPublicFromItsLevel(t *testing.T) {
	for level, want := range map[uint32]bool{fsm.PublicWaitLevel - 1: false, fsm.PublicWaitLevel: true} {
		s := newVisitState(t, level, pb.Switch_SWITCH_ON)
		attempt := s.startJob("w2", func(*pb.SubmitJob) {})
		c := fsmtest.Finish(attempt.Lease, fsmtest.Holder("linux", attempt.Worker), pb.OutcomeKind_OUTCOME_EVICTED)
		c.GetFinishAttempt().Facts = &pb.FinishFacts{}
		c.GetFinishAttempt().Outcome.Command = pb.CommandState_COMMAND_STATE_NOT_STARTED
		c.GetFinishAttempt().Outcome.ServerWait = &pb.ServerWait{Subject: 7, HasWorked: true, IsPublic: true}
		s.apply(c)
		job, _ := s.Job(attempt.Job)
		if wait := job.Last().Outcome.GetServerWait(); !wait.GetHasWorked() || wait.GetIsPublic() != want {
			t.Errorf("level %d stores %v", level, wait)
		}
	}
}

func TestCancelledJobDoesNotFailForItsMachine(t *testing.T) {
	for level, want := range map[uint32]pb.OutcomeKind{
		fsm.CancelledMoveLevel - 1: pb.OutcomeKind_OUTCOME_FAILED,
		fsm.CancelledMoveLevel:     pb.OutcomeKind_OUTCOME_CANCELLED,
	} {
		s := newVisitState(t, level, pb.Switch_SWITCH_ON)
		attempt := s.startJob("w2", func(*pb.SubmitJob) {})
		s.apply(&pb.Command{Op: &pb.Command_CancelJob{CancelJob: &pb.CancelJob{Job: uint64(attempt.Job)}}})
		c := fsmtest.Finish(attempt.Lease, fsmtest.Holder("linux", attempt.Worker), pb.OutcomeKind_OUTCOME_FAILED)
		c.GetFinishAttempt().Facts = &pb.FinishFacts{}
		c.GetFinishAttempt().Outcome.Command = pb.CommandState_COMMAND_STATE_NOT_STARTED
		c.GetFinishAttempt().Outcome.MachineFault = pb.MachineFault_MACHINE_FAULT_NO_ACCESS
		s.apply(c)
		if job, _ := s.Job(attempt.Job); job.Outcome.GetKind() != want {
			t.Errorf("at level %d, the job ends as %v, want %v", level, job.Outcome, want)
		}
	}
}
