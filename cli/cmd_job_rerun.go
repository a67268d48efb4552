package cli

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/jobs/rerun"
	"github.com/weirbuild/weir/cli/internal/submit"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// rerunOptions holds the flags of weir job rerun.
type rerunOptions struct {
	failed         bool
	infrastructure bool
	exitCodes      []int
	since          time.Duration
	name           string      // --run; part of each request key
	filter         jobsOptions // --pool and --client, as a filter of weir jobs
	about          submit.AboutOptions
	changes        *pb.JobAbout      // the name, ref and link to set on the new jobs
	needsName      map[uint64]string // why a job that --failed has found runs again only if it is named
}

func newJobRerun(e *cmdenv.Env) *cobra.Command {
	o := rerunOptions{filter: jobsOptions{state: "failed", limit: 1000}, needsName: map[uint64]string{}}
	c := &cobra.Command{
		Use: "rerun {ID... | --failed --since TIME}", Short: "Submit finished jobs again",
		Long: "Submit finished jobs again, with the same spec, pool, client and name: the named jobs, or with --failed those " +
			"that failed, timed out or were lost. The output pairs each job with its new job. Jobs with secrets are skipped, " +
			"because the cluster does not keep the secrets. A job with --at-most-once runs again only if you name it. " +
			"A job with --upload or --input can run again while the cluster has those files.\n\n" +
			"You can repeat an interrupted --failed: it skips jobs that it has submitted again within the last hour. To submit " +
			"them once more, add --run with a new name. With --run, you can also repeat a run of named jobs.",
		Example: "  weir job rerun 4711\n  weir job rerun --failed --since 1h --pool linux\n" +
			"  weir job rerun --failed --since 1h --infrastructure --exit-code 137",
		ValidArgsFunction: func(c *cobra.Command, _ []string, word string) ([]string, cobra.ShellCompDirective) {
			// Pass no arguments, so that job ids are completed at every position.
			return completeJobs(e)(c, nil, word)
		},
		RunE: func(c *cobra.Command, args []string) error { return o.run(c.Context(), e, args) },
	}
	f := c.Flags()
	f.BoolVar(&o.failed, "failed", false, "all jobs that neither succeeded nor were cancelled; needs --since")
	f.DurationVar(&o.since, "since", 0, "with --failed: only jobs that finished within this `time`, e.g. 1h")
	f.BoolVar(&o.infrastructure, "infrastructure", false,
		"with --failed: only jobs that were lost or failed because of a worker, not because of the build")
	f.IntSliceVar(&o.exitCodes, "exit-code", nil,
		"with --failed: only builds that failed with one of these `codes`; adds them to --infrastructure")
	f.StringVar(&o.filter.pool, "pool", "", "with --failed: only jobs of this `pool`")
	f.StringVar(&o.filter.client, "client", "", "with --failed: only jobs of this `client`")
	f.StringVar(&o.name, "run", "", "`name` of this run: repeating it within an hour submits no job twice")
	o.about.AddFlags(f, "that of the old job")
	setFlagSections(c, "Which jobs", "failed since infrastructure exit-code pool client", "The new jobs", "run name ref link")
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	return c
}

func (o *rerunOptions) run(ctx context.Context, e *cmdenv.Env, args []string) error {
	switch {
	case o.failed == (len(args) > 0):
		return cmdenv.UsageError("name jobs, or give --failed --since TIME")
	case o.failed && o.since <= 0:
		return cmdenv.UsageError("--failed needs --since, such as --since 1h")
	}
	ids, err := jobview.ParseIDs(args)
	if err != nil {
		return err
	}
	if o.changes, err = o.about.ExplicitAbout(); err != nil {
		return err
	}
	return e.WithClient(func(cl *client.Client) error {
		if o.failed {
			var err error
			if ids, err = o.findFailedJobs(ctx, e, cl); err != nil {
				return err
			}
		}
		return o.rerunJobs(ctx, e, cl, ids)
	})
}

// findFailedJobs lists the failed jobs that match the flags, oldest first. A job may have failed long
// after it was submitted, so all pages are searched.
func (o *rerunOptions) findFailedJobs(ctx context.Context, e *cmdenv.Env, cl *client.Client) (ids []uint64, err error) {
	req, err := o.filter.buildRequest(e)
	if err != nil {
		return nil, err
	}
	from := e.Now().Add(-o.since).UnixMilli()
	for {
		list, err := cl.Jobs().ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, j := range list.Jobs {
			if j.SettledMs >= from && o.matchesOutcome(j.Outcome) {
				ids = append(ids, j.Id)
				o.needsName[j.Id] = explainNeedOfName(j)
			}
		}
		req.Before = list.NextBefore
		if req.Before == 0 {
			slices.Reverse(ids)
			return ids, nil
		}
	}
}

// explainNeedOfName says why a job must not be repeated along with others, or returns "".
// Such a job may be a deployment that has already taken effect, so the user must name it to run it again.
func explainNeedOfName(j *pb.Job) string {
	hasSucceeded := j.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR && j.Outcome.Command == pb.CommandState_COMMAND_STATE_SUCCEEDED
	switch {
	case j.AtMostOnce:
		return "it has --at-most-once"
	case hasSucceeded && j.Concurrency != nil:
		return "it has a concurrency key, and its command succeeded"
	}
	return ""
}

// matchesOutcome reports whether --infrastructure or --exit-code selects a failed job with this outcome.
// Without those flags, every failed job matches.
func (o *rerunOptions) matchesOutcome(out *pb.Outcome) bool {
	switch {
	case !o.infrastructure && len(o.exitCodes) == 0:
		return true
	case o.infrastructure && out.GetMachineFault() != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED:
		return true
	case out.GetKind() == pb.OutcomeKind_OUTCOME_LOST, out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return o.infrastructure
	}
	return out.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && out.Signal == "" && slices.Contains(o.exitCodes, int(out.ExitCode))
}

// requestKey returns the idempotency key for resubmitting j, so that repeating the command creates
// no duplicate. It returns nil without --failed and --run: each command then creates a new job.
func (o *rerunOptions) requestKey(e *cmdenv.Env, j *pb.Job) *pb.RequestKey {
	if !o.failed && o.name == "" {
		return nil
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d %s", j.Id, j.SettledMs, o.name))
	return &pb.RequestKey{Id: fmt.Sprintf("rerun-%d-%x", j.Id, sum[:8]), CreatedMs: e.Now().UnixMilli()}
}

// rerunJobs submits each job again and reports the result. If the cluster refuses a job, it
// continues with the remaining jobs.
func (o *rerunOptions) rerunJobs(ctx context.Context, e *cmdenv.Env, cl *client.Client, ids []uint64) error {
	again := 0
	before := 0 // jobs that an earlier command has submitted again
	skipped := 0
	refused := 0
	for _, id := range ids {
		r, whySkipped, err := o.resubmitJob(ctx, e, cl, id)
		switch {
		case err != nil && len(ids) == 1:
			return err
		case err != nil && cmdenv.ExitCode(err) != cmdenv.ExitRefused:
			return fmt.Errorf("%w (%s before it)", err, ui.Count(again, "job was submitted again", "jobs were submitted again"))
		case err != nil:
			refused++
			fmt.Fprintf(e.Stdout, "%d skipped: %s\n", id, cmdenv.ErrorMessage(err))
		case whySkipped != nil:
			skipped++
			fmt.Fprintf(e.Stdout, "%d skipped: %v\n", id, whySkipped)
		case r.Repeat:
			before++
			fmt.Fprintf(e.Stdout, "%d was already submitted again as %d\n", id, r.Job)
		default:
			again++
			fmt.Fprintf(e.Stdout, "%d runs again as %d\n", id, r.Job)
		}
	}
	if len(ids) != 1 {
		e.PrintStatus("%s, %d already submitted earlier, %d skipped",
			ui.Count(again, "job was submitted again", "jobs were submitted again"), before, skipped+refused)
	}
	if refused > 0 {
		return cmdenv.WithExitCode(cmdenv.ExitRefused, fmt.Errorf("%d of %d jobs could not be submitted again: see above", refused, len(ids)))
	}
	return nil
}

// resubmitJob submits a job again. It skips a job that had secrets or attached streams, or must be
// named and was not, and returns the reason in whySkipped.
func (o *rerunOptions) resubmitJob(
	ctx context.Context,
	e *cmdenv.Env,
	cl *client.Client,
	id uint64,
) (r *pb.SubmitReply, whySkipped, err error) {
	if why := o.needsName[id]; why != "" {
		return nil, fmt.Errorf("%s; check what it did, then run: weir job rerun %d", why, id), nil
	}
	r, err = rerun.SubmitAs(ctx, cl, id, func(j *pb.Job) *pb.RequestKey { return o.requestKey(e, j) }, o.changes)
	if errors.Is(err, rerun.ErrSecrets) || errors.Is(err, rerun.ErrStreams) {
		return nil, err, nil
	}
	if running, ok := errors.AsType[*rerun.RunningError](err); ok {
		return nil, nil, cmdenv.WithExitCode(cmdenv.ExitRefused, running)
	}
	if shared, ok := errors.AsType[*rerun.SharedError](err); ok {
		return nil, nil, cmdenv.WithExitCode(cmdenv.ExitRefused, shared)
	}
	return r, nil, err
}
