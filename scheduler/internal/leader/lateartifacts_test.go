package leader

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// beginArtifactWait reports that the worker of an attempt has restarted, and offers the artifacts.
func (c *cluster) beginArtifactWait(attempt fsm.Result) {
	offer := fsmtest.Finish(attempt.Lease, fsmtest.Holder("p", attempt.Worker), pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	offer.GetFinishAttempt().Outcome.Command = pb.CommandState_COMMAND_STATE_SUCCEEDED
	offer.GetFinishAttempt().Facts = &pb.FinishFacts{StoresFiles: true, OffersArtifacts: true}
	if !c.mustPropose(offer).AwaitsArtifacts {
		c.t.Fatal("the job does not wait for its artifacts")
	}
}

func TestExplainNamesWaitForArtifactsAndJobsBehindIt(t *testing.T) {
	c := newMovingCluster(t, 3)
	c.mustPropose(fsmtest.RegisterWorker("p", "slow", 1))
	deploy := func(grantTo string) fsm.Result {
		command := submit(&pb.JobSpec{}, grantTo)
		command.GetSubmitJob().Concurrency = &pb.Concurrency{Key: "deploy", Most: 1}
		command.GetSubmitJob().LeashMs = 60_000
		return c.mustPropose(command)
	}
	first := deploy("slow")
	c.beginArtifactWait(first)
	for _, id := range []fsm.JobID{first.Job, deploy("").Job} {
		_, _, details, err := c.explain(id)
		if err != nil || !strings.Contains(strings.Join(details, "\n"), "weir worker evict p slow "+first.Job.String()) {
			t.Errorf("job %d is explained with %q: %v", id, details, err)
		}
	}
}

// The wait begins between two terms, so the new leader knows it only from the state. Its worker never connects.
func TestNewLeaderEndsWaitForArtifactsOfSilentWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t, shortTTL)
	c.stepDown()
	c.mustPropose(fsmtest.RegisterWorker("p", "dead", 1))
	attempt := c.mustPropose(submit(&pb.JobSpec{}, "dead"))
	c.beginArtifactWait(attempt)
	c.becomeLeader()
	c.eventually("the wait ends", func() bool { return !c.job(attempt.Job).AwaitsArtifacts() })
}
