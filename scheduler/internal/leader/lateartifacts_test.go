package leader

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// The wait begins between two terms, so the new leader knows it only from the state. Its worker never connects.
func TestNewLeaderEndsWaitForArtifactsOfSilentWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	c.mustPropose(&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}})
	c.stepDown()
	c.mustPropose(fsmtest.RegisterWorker("p", "dead", 1))
	attempt := c.mustPropose(submit(&pb.JobSpec{}, "dead"))
	offer := fsmtest.Finish(attempt.Lease, fsmtest.Holder("p", "dead"), pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	offer.GetFinishAttempt().Outcome.Command = pb.CommandState_COMMAND_STATE_SUCCEEDED
	offer.GetFinishAttempt().Facts = &pb.FinishFacts{StoresFiles: true, OffersArtifacts: true}
	if !c.mustPropose(offer).AwaitsArtifacts {
		t.Fatal("the job does not wait for its artifacts")
	}
	c.becomeLeader()
	c.eventually("the wait ends", func() bool { return !c.job(attempt.Job).AwaitsArtifacts() })
}
