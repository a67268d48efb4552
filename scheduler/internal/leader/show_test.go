package leader

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Jobs in back-off are listed behind the backlog, with the reason and the time.
func TestBackoffIsListed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	w := c.connect(workerHello("w", 1))
	slow := &pb.PoolConfig{BackoffMs: 3_600_000, MaxBackoffMs: 3_600_000}
	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: slow}}})
	c.mustPropose(&pb.Command{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "other", Config: slow}}})
	broken := c.submit(&pb.JobSpec{})
	w.finish(w.awaitGrant().Lease, pb.OutcomeKind_OUTCOME_WORKER_ERROR)
	c.awaitState(broken, pb.JobState_JOB_STATE_BACKOFF)
	c.submit(&pb.JobSpec{})
	w.awaitGrant()
	behind := c.submit(&pb.JobSpec{})
	c.awaitLoopRound()
	for _, paused := range []bool{false, true} {
		if paused {
			c.mustPropose(&pb.Command{Op: &pb.Command_PausePool{PausePool: &pb.PausePool{Name: "p"}}})
			c.awaitLoopRound()
		}
		view, err := c.leader.ShowPool("p", 20)
		if err != nil || len(view.Queue) != 2 {
			t.Fatalf("shown are %v, %v", view.GetQueue(), err)
		}
		first, last := view.Queue[0], view.Queue[1]
		if fsm.JobID(first.Job) != behind || first.NotBeforeMs != 0 || strings.Contains(first.Why, "back-off") {
			t.Errorf("the first is %v", first)
		}
		if fsm.JobID(last.Job) != broken || last.NotBeforeMs != c.job(broken).NotBefore ||
			!strings.HasPrefix(last.Why, "attempt 2 of 3 may start in ") || !strings.Contains(last.Why, "; attempt 1 on worker w ended: worker error") {
			t.Errorf("the last is %v", last)
		}
	}
	if view, err := c.leader.ShowPool("p", 1); err != nil || len(view.Queue) != 1 {
		t.Errorf("of one: %v, %v", view.GetQueue(), err)
	}
	if view, err := c.leader.ShowPool("other", 20); err != nil || len(view.Queue) != 0 {
		t.Errorf("another pool has %v, %v", view.GetQueue(), err)
	}
}
