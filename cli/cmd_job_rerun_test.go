package cli

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestRerunOfManySkipsFinishedDeployments(t *testing.T) {
	undelivered := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Command: pb.CommandState_COMMAND_STATE_SUCCEEDED}
	key := &pb.Concurrency{Key: "deploy"}
	for _, c := range []struct {
		job       *pb.Job
		needsName bool
	}{
		{&pb.Job{Outcome: undelivered, Concurrency: key}, true},
		{&pb.Job{Outcome: undelivered}, false},
		{&pb.Job{Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_LOST}, Concurrency: key}, false},
	} {
		if why := explainNeedOfName(c.job); (why != "") != c.needsName {
			t.Errorf("%v: %q", c.job, why)
		}
	}
}
