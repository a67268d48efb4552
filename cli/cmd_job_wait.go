package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newJobWait(e *env) *cobra.Command {
	var retryFor time.Duration
	c := &cobra.Command{
		Use: "wait ID...", Short: "Wait until jobs have finished",
		Long: "Wait until all the jobs have finished, and print the result of each, in the order given. The exit code is the " +
			"highest that `weir submit` would have had for one of them, or 4 for a job that the cluster does not have. " +
			"Ctrl-C cancels no job.",
		Example: "  weir job wait 42 43 44",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: completeJobs(e),
		RunE: func(c *cobra.Command, args []string) error {
			ids, err := parseJobIDs(args)
			if err != nil {
				return err
			}
			out, err := e.outputPrinter()
			if err != nil {
				return err
			}
			return e.withClientOptions(client.Options{RetryFor: retryFor, Notice: e.printNotice}, func(cl *client.Client) error {
				return runInterruptibly(c.Context(), "interrupted; no job was cancelled", func(ctx context.Context) error { return e.waitForJobs(ctx, cl, out, ids) })
			})
		},
	}
	c.Flags().DurationVar(&retryFor, "retry-for", defaultRetryFor, "longest `time` to wait for a cluster that does not answer")
	e.addOutputFlag(c, &pb.Job{})
	return c
}

func (e *env) waitForJobs(ctx context.Context, cl *client.Client, out ui.Printer, ids []uint64) (worst error) {
	for _, id := range ids {
		var job *pb.Job
		result := cl.Watch(ctx, &pb.WatchRequest{Id: id}, func(event *pb.JobEvent) error {
			job = event.Job
			if isWaiting(job) {
				e.showProgress("%s", describeWaiting(event))
			} else {
				e.showProgress("job %d is %s on %s", id, ui.State(job), lastAttempt(job).GetWorker())
			}
			return nil
		})
		e.endProgress()
		switch {
		case client.Refused(result):
			printError(e.stderr, result)
			result = withExitCode(exitRefused, markReported(result))
		case result != nil:
			return result
		default:
			e.fillOutput(ctx, cl, job)
			if err := out.Print(job, func(t *ui.Table) { t.Line("%s", describeResult(job)) }); err != nil {
				return err
			}
			result = outcomeError(job.Outcome)
		}
		if exitCode(result) > exitCode(worst) {
			worst = result
		}
	}
	return worst
}
