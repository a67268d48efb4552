package leader

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// A job that no worker takes within its wait limit times out, even after a change of leader. The
// wait limit does not end a running job.
func TestWaitLimitSurvivesFailover(t *testing.T) {
	t.Parallel()
	c := newCluster(t, noExpiry)
	limited := func(ms int64) fsm.JobID {
		cmd := submit(&pb.JobSpec{}, "")
		cmd.GetSubmitJob().WaitLimitMs = ms
		return c.mustPropose(cmd).Job
	}
	c.awaitFinished(limited(100), pb.OutcomeKind_OUTCOME_TIMED_OUT)
	w := c.connect(workerHello("w", 1))
	runs := limited(60_000)
	g := w.awaitGrant()
	waits := limited(60_000)
	c.stepDown()
	testenv.Receive(t, c.over)
	c.becomeLeader()
	c.advanceTime(61 * time.Second)
	c.awaitFinished(waits, pb.OutcomeKind_OUTCOME_TIMED_OUT)
	if j := c.job(runs); j.State != pb.JobState_JOB_STATE_RUNNING || uint64(j.Lease) != g.Lease {
		t.Errorf("the job that runs is %s", fsm.StateName(j.State))
	}
}
