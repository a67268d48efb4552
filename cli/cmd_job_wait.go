package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newJobWait(e *cmdenv.Env) *cobra.Command {
	var retryFor time.Duration
	c := &cobra.Command{
		Use: "wait ID...", Short: "Wait until jobs have finished",
		Long: "Wait until all the jobs have finished, and print the result of each, in the order given. The exit code is the " +
			"highest that `weir submit` would have had for one of them, or 4 for a job that the cluster does not have. " +
			"Ctrl-C cancels no job.",
		Example: "  weir job wait 42 43 44",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error {
			ids, err := jobview.ParseIDs(args)
			if err != nil {
				return err
			}
			out, err := e.OutputPrinter()
			if err != nil {
				return err
			}
			return e.WithClientOptions(client.Options{RetryFor: retryFor, Notice: e.PrintNotice}, func(cl *client.Client) error {
				return cmdenv.RunInterruptibly(c.Context(), "interrupted; no job was cancelled",
					func(ctx context.Context) error { return waitForJobs(ctx, e, cl, out, ids) })
			})
		},
	}
	c.Flags().DurationVar(&retryFor, "retry-for", cmdenv.DefaultRetryFor, "longest `time` to wait for a cluster that does not answer")
	e.AddOutputFlag(c, &pb.Job{})
	return c
}

func waitForJobs(ctx context.Context, e *cmdenv.Env, cl *client.Client, out ui.Printer, ids []uint64) (worst error) {
	for _, id := range ids {
		var job *pb.Job
		result := cl.Watch(ctx, &pb.WatchRequest{Id: id}, func(event *pb.JobEvent) error {
			job = event.Job
			if jobview.IsWaiting(job) {
				e.ShowProgress("%s", jobview.DescribeWaiting(event))
			} else {
				e.ShowProgress("job %d is %s on %s", id, ui.State(job), jobview.LastAttempt(job).GetWorker())
			}
			return nil
		})
		e.EndProgress()
		switch {
		case client.Refused(result):
			cmdenv.PrintError(e.Stderr, result)
			result = cmdenv.WithExitCode(cmdenv.ExitRefused, cmdenv.MarkReported(result))
		case result != nil:
			return result
		default:
			jobview.FillOutput(ctx, e, cl, job)
			if err := out.Print(job, func(t *ui.Table) { t.Line("%s", jobview.DescribeResult(job)) }); err != nil {
				return err
			}
			result = cmdenv.OutcomeError(job.Outcome)
		}
		if cmdenv.ExitCode(result) > cmdenv.ExitCode(worst) {
			worst = result
		}
	}
	return worst
}
