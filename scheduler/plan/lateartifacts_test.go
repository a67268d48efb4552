package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// A queued job leaves the backlog when the worker of its last attempt offers the artifacts. If the
// plan kept the job, it would spend the next free slot on a grant that the state refuses.
func TestJobThatAwaitsArtifactsLeavesThePlan(t *testing.T) {
	s := fsmtest.State(t,
		&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.LateArtifactsLevel}}},
		fsmtest.CreatePool("p", nil), fsmtest.AddClient("ci", 1), fsmtest.RegisterWorker("p", "slow", 1))
	p := New(Policy{}, fixedHistory{})
	p.Resume()
	apply := func(c *pb.Command) fsm.Result {
		r := fsmtest.Apply(t, s, c)
		for _, e := range r.Events {
			p.HandleEvent(e, SubjectOf(s, &e))
		}
		return r
	}
	first := apply(fsmtest.Submit("ci", "p", "", func(c *pb.SubmitJob) { c.GrantTo = "slow" }))
	apply(fsmtest.Expire(first.Lease, pb.OutcomeKind_OUTCOME_EVICTED, "by an operator"))
	apply(fsmtest.Submit("ci", "p", ""))

	offer := fsmtest.Finish(first.Lease, fsmtest.Holder("p", "slow"), pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	offer.GetFinishAttempt().Outcome.Command = pb.CommandState_COMMAND_STATE_SUCCEEDED
	offer.GetFinishAttempt().Facts = &pb.FinishFacts{StoresFiles: true, OffersArtifacts: true}
	if !apply(offer).AwaitsArtifacts {
		t.Fatal("the job does not wait for its artifacts")
	}
	p.Join(Worker{Name: "free", Slots: 2})
	checkNewGrants(t, p, "2:free")
	checkIndexes(t, p)
}
