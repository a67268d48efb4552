package plan

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func TestAvoidSparesWorkerThatCouldNotShare(t *testing.T) {
	t.Parallel()
	returned := func(worker, why string) fsm.Attempt {
		return fsm.Attempt{Worker: worker, Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Message: why}}
	}
	j := &fsm.Job{Attempts: []fsm.Attempt{returned("sound", jobkind.NeedsOwnSlot), returned("stopping", "the worker was shut down")}}
	if got := avoidedWorkers(j); !slices.Equal(got, []string{"stopping"}) {
		t.Errorf("the job avoids %q", got)
	}
}
