package cli

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

type jobsOptions struct {
	pool, client string
	state        string
	hint         string
	repo, commit string
	since        time.Duration
	limit        uint32
	before       uint64
}

var jobStates = map[string][]pb.JobState{
	"":        nil,
	"queued":  {pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF},
	"running": {pb.JobState_JOB_STATE_RUNNING},
	"settled": {pb.JobState_JOB_STATE_SETTLED},
}

func newJobs(e *env) *cobra.Command {
	var o jobsOptions
	c := &cobra.Command{
		Use:     "jobs",
		Short:   "List jobs, newest first",
		Example: "  weir jobs --pool linux --state running\n  weir jobs -o json=v2 --limit 1000 | jq '.jobs[].id'",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return runJobs(c, e, o) },
	}
	e.addClientFlags(c)
	e.addOutputFlag(c, &pb.ListJobsReply{})
	e.addStaleFlag(c)
	c.Flags().StringVar(&o.pool, "pool", "", "only jobs of this `pool`")
	c.Flags().StringVar(&o.client, "client", "", "only jobs of this `client`")
	c.Flags().StringVar(&o.state, "state", "", "only jobs in this `state`: queued, running, settled (finished) or failed (finished, but neither succeeded nor cancelled)")
	c.Flags().StringVar(&o.hint, "cache-hint", "", "only jobs with this cache `hint`")
	c.Flags().StringVar(&o.repo, "repo", "", "only jobs of the repository with this `URL`")
	c.Flags().StringVar(&o.commit, "commit", "", "only jobs of the commit with this `hash`, or beginning of a hash")
	c.Flags().DurationVar(&o.since, "since", 0, "only jobs submitted within this `time`, e.g. 2h")
	c.Flags().Uint32Var(&o.limit, "limit", 20, "largest `number` of jobs to list")
	c.Flags().Uint64Var(&o.before, "before", 0, "only jobs with ids below this `id`, for the next page")
	setFlagSections(c,
		"Which jobs", "pool client state cache-hint repo commit since",
		"Output", "limit before output",
	)
	_ = c.RegisterFlagCompletionFunc("pool", e.completePools)
	_ = c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions([]string{"queued", "running", "settled", "failed"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *jobsOptions) buildRequest(e *env) (*pb.ListJobsRequest, error) {
	req := &pb.ListJobsRequest{
		Pool: o.pool, Client: o.client, CacheHint: o.hint, Repository: o.repo, Commit: o.commit, MaxAgeMs: o.since.Milliseconds(),
		Limit: o.limit, Before: o.before, Stale: e.stale,
	}
	states, ok := jobStates[o.state]
	switch {
	case o.limit == 0:
		return nil, usageError("--limit 0: want at least 1")
	case o.since < 0:
		return nil, usageError("--since %v: want a time above 0, e.g. 2h", o.since)
	case o.state == "failed":
		req.Outcomes = failureOutcomes
	case !ok:
		return nil, usageError("unknown state %q: use queued, running, settled or failed", o.state)
	}
	req.States = states
	return req, nil
}

// failureOutcomes are the outcomes of a job other than success and cancellation.
var failureOutcomes = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
}

func runJobs(c *cobra.Command, e *env, o jobsOptions) error {
	req, err := o.buildRequest(e)
	if err != nil {
		return err
	}
	out, err := e.outputPrinter()
	if err != nil {
		return err
	}
	return e.withClient(func(cl *client.Client) error {
		list, err := findJobs(c.Context(), cl, req)
		if err != nil {
			return err
		}
		return out.Print(list, func(t *ui.Table) {
			t.Row("ID", "POOL", "CLIENT", "STATE", "AGE", "TOOK", "WORKER")
			for _, j := range list.Jobs {
				t.Row(j.Id, t.Clip(j.Pool, 12), t.Clip(j.Client, 14), ui.State(j), t.Ago(j.SubmittedMs), formatRunTime(t, j), t.Clip(lastWorker(j), 16))
			}
			if list.NextBefore != 0 {
				t.Line("For more, add --before %d", list.NextBefore)
			}
		})
	})
}

// findJobs fills a page with several requests, because a node returns an incomplete page
// after searching many jobs. Pages start below an id, so that new jobs do not shift them.
func findJobs(ctx context.Context, cl *client.Client, req *pb.ListJobsRequest) (*pb.ListJobsReply, error) {
	found := &pb.ListJobsReply{}
	for want := req.Limit; ; {
		page, err := cl.Jobs().ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		found.Jobs, found.NextBefore = append(found.Jobs, page.Jobs...), page.NextBefore
		if page.NextBefore == 0 || uint32(len(found.Jobs)) >= want {
			return found, nil
		}
		req.Before, req.Limit = page.NextBefore, want-uint32(len(found.Jobs))
	}
}

func lastWorker(j *pb.Job) string {
	if a := lastAttempt(j); a != nil {
		return a.Worker
	}
	return "-"
}

func formatRunTime(t *ui.Table, j *pb.Job) string {
	a := lastAttempt(j)
	return t.Between(a.GetStartedMs(), a.GetEndedMs())
}
