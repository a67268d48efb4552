package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
)

func TestRepeatPrefersOnlyAWorkerThatHasMadeRoom(t *testing.T) {
	t.Parallel()
	for prefix, want := range map[string]string{repeat.FullDiskPrefix: "w3", repeat.HealthCheckPrefix: "w1"} {
		p := New(Policy{ByLoad: true, Steal: true, Learn: true}, sharedCaches{})
		p.Advance(1)
		p.Resume()
		p.Join(Worker{Name: "w1", Slots: 1})
		p.Join(Worker{Name: "w3", Slots: 1})
		outcome := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Message: prefix + "exit code 1"}
		p.Queue(JobOf(&fsm.Job{ID: 1, Submission: &fsm.Submission{Slots: 1}, Attempts: []fsm.Attempt{{Worker: "w3", Outcome: outcome}}}))
		if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Worker != want {
			t.Errorf("after %q, the grants are %v, want one for %s", outcome.Message, grants, want)
		}
	}
}
