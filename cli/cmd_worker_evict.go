package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newWorkerEvict(e *cmdenv.Env) *cobra.Command {
	var why string
	c := &cobra.Command{
		Use: "evict POOL NAME [JOB...]", Short: "Move running jobs from a worker back to the queue",
		Long: "Move running jobs from a worker back to their places in the queue: the named jobs, or all. The worker kills " +
			"their processes. This does not count as a failed attempt. Pause the worker first, or it may get the same jobs " +
			"again.\n\nA job with --at-most-once that has started is stopped for good. At a terminal, weir asks first.",
		Example: "  weir worker pause linux w1 && weir worker evict linux w1",
		Args:    cobra.MinimumNArgs(2), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error {
			req := &pb.EvictJobsRequest{Pool: args[0], Worker: args[1], Reason: why}
			for _, text := range args[2:] {
				id, err := jobview.ParseID(text)
				if err != nil {
					return err
				}
				req.Jobs = append(req.Jobs, id)
			}
			return e.WithClient(func(cl *client.Client) error { return runWorkerEvict(c.Context(), e, cl, req) })
		},
	}
	e.AddClientFlags(c)
	c.Flags().StringVar(&why, "reason", "", "`text` to keep in the jobs' history")
	return c
}

func runWorkerEvict(ctx context.Context, e *cmdenv.Env, cl *client.Client, req *pb.EvictJobsRequest) error {
	deployments, err := findDeploymentsToEvict(ctx, cl, req)
	if err != nil {
		return err
	}
	if len(deployments) > 0 {
		risk := fmt.Sprintf("This stops %s for good: a job with --at-most-once is not repeated once it has started.", jobview.NameJobs(deployments))
		if err := e.ConfirmAtTerminal(risk); err != nil {
			return err
		}
	}
	r, err := cl.Admin().EvictJobs(ctx, req)
	stopped := r.GetAtMostOnce()
	done := fmt.Sprintf("moved %s from worker %s back to the queue", ui.Count(len(r.GetJobs())-len(stopped), "job", "jobs"), req.Worker)
	if len(stopped) > 0 {
		done += ", and told it to stop " + jobview.NameJobs(stopped) + " (--at-most-once)"
	}
	return e.ReportSuccess(err, "%s", done)
}

// findDeploymentsToEvict returns the at-most-once jobs that a request would evict now.
func findDeploymentsToEvict(ctx context.Context, cl *client.Client, req *pb.EvictJobsRequest) (ids []uint64, err error) {
	shown, err := cl.Admin().ShowWorker(ctx, &pb.ShowWorkerRequest{Pool: req.Pool, Name: req.Worker})
	for _, j := range shown.GetRunning() {
		if j.AtMostOnce && (len(req.Jobs) == 0 || slices.Contains(req.Jobs, j.Job)) {
			ids = append(ids, j.Job)
		}
	}
	return ids, err
}
