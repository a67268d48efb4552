package leader

import (
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// trimInterval is how often the leader checks for old jobs when the last check found none.
	trimInterval = 5 * time.Second
	// trimBatch is how many jobs one command removes. The leader then pauses for trimPauseFactor times as
	// long as the command took, so that other commits are hardly delayed.
	trimBatch       = 500
	trimPauseFactor = 3
	minTrimPause    = 10 * time.Millisecond
)

// runRetention removes finished jobs that are past their pool's retention, until ctx ends.
func (t *term) runRetention(ctx context.Context) error {
	timer := time.NewTimer(trimInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		timer.Reset(t.trimFinishedJobs(ctx))
	}
}

// trimFinishedJobs removes one batch, and returns the pause until the next.
func (t *term) trimFinishedJobs(ctx context.Context) time.Duration {
	now := t.store.Now()
	var ids []uint64
	t.store.View(func(s *fsm.State) {
		for _, pool := range slices.Collect(s.RetentionPools()) {
			for _, id := range s.Trimmable(now, pool, trimBatch-len(ids)) {
				ids = append(ids, uint64(id))
			}
			if len(ids) == trimBatch {
				return
			}
		}
	})
	if len(ids) == 0 {
		return trimInterval
	}
	begun := time.Now()
	_, err := t.store.Propose(ctx, &pb.Command{Op: &pb.Command_Trim{Trim: &pb.Trim{Jobs: ids}}})
	if err != nil {
		t.log.Debug("cannot remove finished jobs", "error", err)
		return trimInterval
	}
	t.metrics.trimmed.Add(float64(len(ids)))
	return max(trimPauseFactor*time.Since(begun), minTrimPause)
}
