package health

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// AwaitIdle waits until the named workers of the pool run no jobs, and reports its progress. It
// keeps waiting when the leader changes.
func (r *DrainReporter) AwaitIdle(ctx context.Context, names []string, timeout time.Duration) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout,
			fmt.Errorf("jobs are still running after %v; the workers stay paused (to stop the jobs, use weir worker evict)", timeout))
		defer cancel()
	}
	wanted := map[string]bool{}
	for _, name := range names {
		wanted[name] = true
	}
	defer r.Env.EndProgress()
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		list, err := r.Cluster.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: r.Pool})
		if err != nil {
			return false, err
		}
		var busy []string
		jobs := 0
		for _, w := range list.Workers {
			if wanted[w.Name] && w.Running > 0 {
				busy = append(busy, w.Name)
				jobs += int(w.Running)
			}
		}
		line := "no jobs are running on them"
		if len(names) == 1 {
			line = "no jobs are running on " + names[0]
		}
		if len(busy) > 0 {
			line = fmt.Sprintf("%s on %s: %s", ui.Count(jobs, "job is still running", "jobs are still running"),
				ui.Count(len(busy), "worker", "workers"), ui.AbbreviateNames(busy))
		}
		r.ReportProgress(ctx, line, busy...)
		r.Env.ShowProgress("waiting for %s", ui.Count(jobs, "job", "jobs"))
		return len(busy) == 0, nil
	})
}
