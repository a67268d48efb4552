package fsm_test

import (
	"fmt"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// Three builds with one hint overlap on a worker, and the first and the last are cancelled.
func TestFinishedBuildKeepsHintWhenOthersAreCutShort(t *testing.T) {
	for second, wantsHint := range map[pb.OutcomeKind]bool{
		pb.OutcomeKind_OUTCOME_SUCCEEDED: true,
		pb.OutcomeKind_OUTCOME_FAILED:    true,
		pb.OutcomeKind_OUTCOME_CANCELLED: false,
	} {
		s := stateWithWorker(t, nil)
		fsmtest.Apply(t, s, parseCommand(t, fmt.Sprint("level ", fsm.BuiltHintLevel)))
		fsmtest.Apply(t, s, parseCommand(t, "pool-set linux learn=1 steal=1"))
		start := func() fsm.LeaseID {
			return fsmtest.Apply(t, s, parseCommand(t, "submit alice linux hint=app grant=w1")).Lease
		}
		finish := func(lease fsm.LeaseID, kind pb.OutcomeKind) {
			fsmtest.Apply(t, s, fsmtest.Finish(lease, fsmtest.Holder("linux", "w1"), kind))
		}
		first := start()
		finish(start(), second)
		last := start()
		s = restore(t, snapshot(t, s))
		finish(first, pb.OutcomeKind_OUTCOME_CANCELLED)
		finish(last, pb.OutcomeKind_OUTCOME_CANCELLED)
		if hasHint := s.HasHint("linux", "app", "w1"); hasHint != wantsHint {
			t.Errorf("after %v, HasHint is %v", second, hasHint)
		}
		if err := s.Check(); err != nil {
			t.Error(err)
		}
	}
}
