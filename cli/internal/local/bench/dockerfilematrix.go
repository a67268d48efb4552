//go:build linux

package bench

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/pb"
)

// matrixJobs is how many jobs of one commit run at once.
const matrixJobs = 8

// compareMatrix measures the CPU time of jobs of one commit that share their context. The baseline is the same
// jobs with their Dockerfile as text, which makes each of them check out and send a context of its own.
func (w *warmComparison) compareMatrix(ctx context.Context, title string) error {
	asText := dockerfileSpec(w.repo)
	asText.GetDocker().Dockerfile = &pb.DockerJob_Contents{Contents: benchDockerfile}
	measureSpec := func(spec *pb.JobSpec) timedBuild {
		return func(ctx context.Context, _ bool) (time.Duration, error) { return w.measureMatrixCPU(ctx, spec) }
	}
	if _, err := w.timeCommit(ctx, false); err != nil { // so that both find the steps in the cache
		return err
	}
	medians, err := w.alternate(ctx, w.rounds, false, measureSpec(dockerfileSpec(w.repo)), measureSpec(asText))
	if err != nil {
		return err
	}
	const share = 0.25
	name := fmt.Sprintf("%s, %d at once, CPU", title, matrixJobs)
	w.printFullSizeFigure(atMostOf(name, medians[0], medians[1], share, "limit: the same jobs, each with a context of its own"))
	return nil
}

// measureMatrixCPU runs matrixJobs jobs at once, and returns the CPU time of the worker, its programs and the
// daemon. That includes what they delete afterwards.
func (w *warmComparison) measureMatrixCPU(ctx context.Context, spec *pb.JobSpec) (time.Duration, error) {
	before, err := w.awaitSteadyCPUTime(ctx)
	if err != nil {
		return 0, err
	}
	jobs, jobsCtx := errgroup.WithContext(ctx)
	for range matrixJobs {
		jobs.Go(func() error {
			_, err := submitAndFollow(jobsCtx, w.cluster.client, &pb.SubmitRequest{Pool: poolName, Spec: spec})
			return err
		})
	}
	if err := jobs.Wait(); err != nil {
		return 0, err
	}
	after, err := w.awaitSteadyCPUTime(ctx)
	return after - before, err
}

// awaitSteadyCPUTime returns the CPU time of the worker and the daemon, once both have been nearly idle for a while.
func (w *warmComparison) awaitSteadyCPUTime(ctx context.Context) (used time.Duration, err error) {
	const idleUse = 50 * time.Millisecond
	quietFor := time.Duration(w.fullOrQuick(1500, 200)) * time.Millisecond // the worker tries again to prune after a second
	var since time.Time
	err = pollUntil(ctx, "the worker and the daemon to be idle", func() (bool, error) {
		now := treeCPUTime(w.cluster.worker.Pid()) + treeCPUTime(w.daemon.pid)
		if since.IsZero() || (now-used).Abs() > idleUse {
			used = now
			since = time.Now()
		}
		return time.Since(since) > quietFor, nil
	})
	return used, err
}
