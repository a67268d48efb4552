//go:build linux

package processtest

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// A job is cancelled before the cluster notices that its worker is dead. It is not run again, and finishes
// when its lease expires or the worker restarts, whichever comes first.
func testCancelledWithDeadWorker(w *world) {
	for _, c := range []struct {
		pool    string
		ttl     int64 // lease TTL in milliseconds
		restart bool
	}{
		{"orphaned", 8_000, false},
		{"returned", 120_000, true},
	} {
		capFile := w.createPool(c.pool, &pb.PoolConfig{BackoffMs: 50, LeaseTtlMs: c.ttl})
		first := w.worker(c.pool, c.pool+"-1", capFile, 1)
		id := w.gatedJob(c.pool, c.pool)
		w.WaitUntil("the build", func() bool { return w.isJobAlive(c.pool) })
		// This idle worker would take the job at once if the job were queued again.
		second := w.worker(c.pool, c.pool+"-2", capFile, 1)
		first.Kill()
		w.ok(w.AdminFile, "job", "cancel", fmt.Sprint(id))
		if why := w.ok(w.AdminFile, "job", "explain", fmt.Sprint(id)); !strings.Contains(why, "told to stop it") {
			w.t.Errorf("%s: explain of a cancelled job whose worker is dead: %s", c.pool, why)
		}
		if j := w.job(id); j.State != pb.JobState_JOB_STATE_RUNNING {
			w.t.Errorf("%s: over before its lease is: %v", c.pool, j)
		}
		if c.restart {
			first = w.worker(c.pool, c.pool+"-1", capFile, 1)
		}
		j := w.waitForJob(id)
		if j.Outcome.Kind != pb.OutcomeKind_OUTCOME_CANCELLED || len(j.Attempts) != 1 || w.isJobAlive(c.pool) {
			w.t.Errorf("%s: the cancelled job: %v", c.pool, j)
		}
		w.Must(second.Stop())
		if c.restart {
			w.Must(first.Stop())
		}
	}
}

// One command cancels several jobs. An unknown job does not stop it from cancelling the others.
func testCancelledTogether(w *world) {
	w.createPool("together", &pb.PoolConfig{})
	first, second := w.gatedJob("together", "first"), w.gatedJob("together", "second")
	a := w.weir(w.AdminFile, "job", "cancel", fmt.Sprint(first), "999999", fmt.Sprint(second), "--reason", "not needed")
	w.checkRefused(a, 4, "999999")
	for _, id := range []uint64{first, second} {
		if o := w.job(id).GetOutcome(); o.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED || !strings.Contains(o.GetMessage(), "not needed") {
			w.t.Errorf("job %d: %v", id, o)
		}
	}
	w.checkRefused(w.weir(w.AdminFile, "job", "cancel", "1", "x"), 2, "x")
}
