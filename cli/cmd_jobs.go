package cli

import (
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

type jobsOptions struct {
	pool, client string
	state        string
	hint         string
	repo, commit string
	search       string
	name, ref    string
	worker       string
	since        time.Duration
	limit        uint32
	before       uint64
}

func newJobs(e *cmdenv.Env) *cobra.Command {
	var o jobsOptions
	c := &cobra.Command{
		Use:   "jobs",
		Short: "List jobs, newest first",
		Long: "List jobs, newest first, each with its name or else its command. A narrow terminal leaves out the worker, " +
			"client and pool; through a pipe, all columns are whole.",
		Example: "  weir jobs --search 'acme/api lint'\n  weir jobs --ref main --state failed --since 7d\n" +
			"  weir jobs --pool linux --state running\n  weir jobs -o json=v2 --limit 1000 | jq '.jobs[].id'",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runJobs(c, e, o) },
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.ListJobsReply{})
	e.AddStaleFlag(c)
	c.Flags().StringVar(&o.pool, "pool", "", "only jobs of this `pool`")
	c.Flags().StringVar(&o.client, "client", "", "only jobs of this `client`, which may be one that shares its jobs with yours")
	c.Flags().StringVar(&o.state, "state", "", "only jobs in this `state`: "+strings.Join(jobStateNames, ", ")+
		"; failed means neither succeeded nor cancelled, and unrunnable that no worker can run them")
	c.Flags().StringVar(&o.search, "search", "",
		"only jobs that match all of these `words`: "+
			"each is an id, the beginning of a commit, or part of a name, ref, repository, hint or command")
	c.Flags().StringVar(&o.name, "name", "", "only jobs with this `name`")
	c.Flags().StringVar(&o.ref, "ref", "", "only jobs with this `ref`")
	c.Flags().StringVar(&o.worker, "worker", "", "only jobs with an attempt on this `worker`")
	c.Flags().StringVar(&o.hint, "cache-hint", "", "only jobs with this cache `hint`")
	c.Flags().StringVar(&o.repo, "repo", "", "only jobs of the repository with this `URL`")
	c.Flags().StringVar(&o.commit, "commit", "", "only jobs of the commit with this `hash`, or beginning of a hash; not uploads with changes")
	c.Flags().DurationVar(&o.since, "since", 0, "only jobs submitted within this `time`, e.g. 2h")
	c.Flags().Uint32VarP(&o.limit, "limit", "n", 20, "largest `number` of jobs to list")
	c.Flags().Uint64Var(&o.before, "before", 0, "only jobs with ids below this `id`, for the next page")
	setFlagSections(c,
		"Which jobs", "search name ref state pool client worker cache-hint repo commit since",
		"Output", "limit before output",
	)
	_ = c.RegisterFlagCompletionFunc("pool", completePools(e))
	_ = c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(jobStateNames, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func (o *jobsOptions) buildRequest(e *cmdenv.Env) (*pb.ListJobsRequest, error) {
	req := &pb.ListJobsRequest{
		Pool: o.pool, Client: o.client, CacheHint: o.hint, Repository: o.repo, Commit: o.commit, MaxAgeMs: o.since.Milliseconds(),
		Limit: o.limit, Before: o.before, Stale: e.Stale, Search: o.search, Name: o.name, Ref: o.ref, Worker: o.worker,
	}
	switch {
	case o.limit == 0:
		return nil, cmdenv.UsageError("--limit 0: want at least 1")
	case o.since < 0:
		return nil, cmdenv.UsageError("--since %v: want a time above 0, e.g. 2h", o.since)
	}
	return req, selectState(req, o.state)
}

// runJobs prints one page of the jobs that match the options. The hints about shared jobs and about an empty
// list are printed only to a terminal.
func runJobs(c *cobra.Command, e *cmdenv.Env, o jobsOptions) error {
	req, err := o.buildRequest(e)
	if err != nil {
		return err
	}
	return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
		list, err := jobview.FindJobsWhere(c.Context(), cl, req, func(j *pb.Job) bool { return hasNarrowState(j, o.state) })
		if err != nil {
			return err
		}
		if len(list.SharedClients) > 0 && o.client == "" && cmdenv.TerminalWidth(e.Stderr) > 0 {
			defer e.PrintStatus("for the jobs that are shared with you, add --client %s", strings.Join(list.SharedClients, " or "))
		}
		if len(list.Jobs) == 0 && cmdenv.TerminalWidth(e.Stderr) > 0 {
			// Deferred, so that the note appears below the table's heading.
			defer e.PrintStatus("%s", o.describeEmptyList())
		}
		return out.Print(list, func(t *ui.Table) {
			joblookup.AddProjects(c.Context(), cl.Jobs(), list.Jobs) // not for JSON
			listJobs(t, list.Jobs)
			if list.NextBefore != 0 {
				t.Line("For more, add --before %d", list.NextBefore)
			}
		})
	})
}

func (o jobsOptions) describeEmptyList() string {
	if o == (jobsOptions{limit: o.limit}) {
		return "there are no jobs"
	}
	if o.name != "" || o.ref != "" {
		return "no job matches; --name and --ref must be exact, --search need not be"
	}
	return "no job matches"
}

func listJobs(t *ui.Table, jobs []*pb.Job) {
	var rows [][]string
	for _, j := range jobs {
		rows = append(rows, append([]string{
			jobview.FormatID(j.Id),
			j.Pool,
			j.Client,
			ui.StateOrWait(j),
			t.Ago(j.SubmittedMs),
			formatRunTime(t, j),
			jobview.LastAttempt(j).GetWorker(),
		}, ui.JobCells(j)...))
	}
	t.Columns(slices.Concat([]ui.Column{
		{Title: "ID"}, {Title: "POOL", Room: 12, DropOrder: 3}, {Title: "CLIENT", Room: 14, DropOrder: 2}, {Title: "STATE"},
		{Title: "AGE"}, {Title: "TOOK"}, {Title: "WORKER", Room: 16, DropOrder: 1},
	}, ui.JobColumns), rows)
}

func formatRunTime(t *ui.Table, j *pb.Job) string {
	a := jobview.LastAttempt(j)
	return t.Between(a.GetStartedMs(), a.GetEndedMs())
}
