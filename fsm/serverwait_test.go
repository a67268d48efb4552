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
