package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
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
			"again.\n\nA job that waits for artifacts from the worker stops waiting, and runs again if its command had succeeded. " +
			"A job with a concurrency key or --at-most-once keeps waiting for its artifacts, unless you name it. It then " +
			"loses them, and is not repeated.\n\nA job with --at-most-once that has started is stopped for good. " +
			"A gateway with --fail-lost-builds fails its evicted builds instead of repeating them.\n\n" +
			"At a terminal, weir asks before it stops a job for good or gives up such artifacts.",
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
	shown, err := cl.Admin().ShowWorker(ctx, &pb.ShowWorkerRequest{Pool: req.Pool, Name: req.Worker})
	if err != nil {
		return err
	}
	forfeited, err := findForfeitedArtifacts(ctx, cl, req, shown)
	if err != nil {
		return err
	}
	if err := e.ConfirmAtTerminal(describeEvictionRisks(req, shown, forfeited)); err != nil {
		return err
	}
	r, err := cl.Admin().EvictJobs(ctx, req)
	if err != nil {
		return err
	}
	moved := jobview.CountMoved(r, forfeited)
	done := fmt.Sprintf("moved %s from worker %s back to the queue", ui.Count(moved, "job", "jobs"), req.Worker)
	if stopped := r.AtMostOnce; len(stopped) > 0 {
		done += ", and told it to stop " + jobview.NameJobs(stopped) + " (--at-most-once)"
	}
	e.PrintStatus("%s", done)
	withOnlyKey := slices.DeleteFunc(forfeited, func(id uint64) bool {
		return !slices.Contains(r.Jobs, id) || slices.Contains(r.AtMostOnce, id)
	})
	if len(withOnlyKey) > 0 {
		e.PrintStatus("Evicted, and back in the queue only if the command had not exited: %s.", jobview.NameJobs(withOnlyKey))
	}
	for _, note := range jobview.DescribeEviction(req, r) {
		e.PrintStatus("%s", note)
	}
	return nil
}

// describeEvictionRisks returns a sentence for each kind of loss that a request would cause now.
func describeEvictionRisks(req *pb.EvictJobsRequest, shown *pb.WorkerView, forfeited []uint64) string {
	var stopped []uint64
	for _, j := range shown.Running {
		if j.AtMostOnce && (len(req.Jobs) == 0 || slices.Contains(req.Jobs, j.Job)) {
			stopped = append(stopped, j.Job)
		}
	}
	var risks []string
	if len(stopped) > 0 {
		risks = append(risks, fmt.Sprintf(
			"This stops %s for good, if the command still runs: a job with --at-most-once is not repeated once it has started.",
			jobview.NameJobs(stopped)))
	}
	if len(forfeited) > 0 {
		risks = append(risks, fmt.Sprintf(
			"The artifacts of %s will be lost: a job with a concurrency key or --at-most-once is not repeated once its command has succeeded.",
			jobview.NameJobs(forfeited)))
	}
	return strings.Join(risks, " ")
}

// findForfeitedArtifacts returns those of the named jobs whose artifacts no other attempt may replace.
func findForfeitedArtifacts(
	ctx context.Context,
	cl *client.Client,
	req *pb.EvictJobsRequest,
	shown *pb.WorkerView,
) (ids []uint64, err error) {
	for _, v := range slices.Concat(shown.Running, shown.AwaitingArtifacts) {
		if !slices.Contains(req.Jobs, v.Job) {
			continue
		}
		j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: v.Job})
		if err != nil {
			return nil, err
		}
		isDeployment := j.AtMostOnce || j.Concurrency != nil
		if isDeployment && len(j.GetSpec().GetArtifacts()) > 0 {
			ids = append(ids, v.Job)
		}
	}
	return ids, nil
}
