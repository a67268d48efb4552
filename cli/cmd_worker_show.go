package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/protocol/kindname"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func newWorkerShow(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "show POOL NAME", Short: "Show a worker, with its running, reserved and past jobs",
		Args: cobra.ExactArgs(2), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				v, err := cl.Admin().ShowWorker(c.Context(), &pb.ShowWorkerRequest{Pool: args[0], Name: args[1]})
				return cmdenv.PrintReply(out, v, err, func(t *ui.Table) {
					ids := joblookup.IDs(v.Running, v.AwaitingArtifacts, v.Reserved)
					showWorker(t, v, joblookup.ByID(c.Context(), cl.Jobs(), ids))
					showPastJobs(c.Context(), t, cl, v.Worker)
				})
			})
		},
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.WorkerView{})
	return c
}

// showWorker prints a worker's state and resources, and then the jobs that it runs, that await their artifacts,
// or that are reserved for it. jobs has the details of those jobs, by id.
func showWorker(t *ui.Table, v *pb.WorkerView, jobs map[uint64]*pb.Job) {
	w := v.Worker
	t.Row("worker", w.Name)
	t.Row("pool", w.Pool)
	t.Row("state", ui.DescribeWorkerState(w))
	ui.ShowPause(t, w.Pause)
	ui.ShowWrapped(t, "why", w.Why)
	if blame := ui.DescribeBlame(w); blame != "" {
		ui.ShowWrapped(t, "failing", "it "+blame)
	}
	ui.ShowWrapped(t, "takes", strings.Join(kindname.FormatAll(w.Kinds), " "))
	for _, m := range w.Missing {
		ui.ShowWrapped(t, "lacks", cmp.Or(jobkind.Named(m.Name).String(), m.Name)+": "+m.Why)
	}
	if w.Connected {
		t.Row("clients", health.DescribeIsolation(w))
	}
	for _, login := range w.ClientIsolation.GetUnusedLogins() {
		ui.ShowWrapped(t, "not lent", login)
	}
	t.Row("jobs", fmt.Sprintf("%d running, in %d of %d slots", w.Running, w.UsedSlots, w.Slots))
	if w.ExtraSlots > 0 {
		t.Row("extra slots", fmt.Sprintf("%d, only for weir exec and weir shell", w.ExtraSlots))
	}
	if r := w.Resources; r != nil {
		t.Row("memory", fmt.Sprintf("%s for jobs, %s a slot", ui.Size(r.MemoryBytes), ui.Size(r.MemoryBytes/int64(max(w.Slots, 1)))))
		ui.ShowWrapped(t, "limits", describeStepLimits(r.StepLimits))
	}
	if v.ReservedJobs > 0 {
		t.Row("reserved",
			fmt.Sprintf("%s for it, expected to take %s", ui.Count(int(v.ReservedJobs), "job waits", "jobs wait"),
				ui.Short(time.Duration(v.WorkloadMs)*time.Millisecond)))
	}
	if d := w.Disk; d != nil {
		t.Row("disk", ui.Size(d.FreeBytes)+" free of "+ui.Size(d.SizeBytes))
	}
	if w.LastHeardMsAgo > 0 {
		t.Row("heard", ui.Short(time.Duration(w.LastHeardMsAgo)*time.Millisecond)+" ago")
	}
	var labels []string
	for _, l := range w.Labels {
		labels = append(labels, l.Name+"="+l.Value)
	}
	ui.ShowWrapped(t, "labels", strings.Join(labels, " "))
	t.Row("version", t.Clip(ui.FormatVersion(w.Version, w.Revision), 64))
	t.Row("first seen", ui.FormatDateTime(w.FirstSeenMs))
	showWorkerJobs(t, "RUNNING", "FOR", v.Running, jobs, func(j *pb.JobView) string { return t.Ago(j.StartedMs) })
	showWorkerJobs(t, "AWAITS ARTIFACTS", "AGE", v.AwaitingArtifacts, jobs, func(j *pb.JobView) string { return t.Ago(j.SubmittedMs) })
	showWorkerJobs(t, "RESERVED", "AGE", v.Reserved, jobs, func(j *pb.JobView) string { return t.Ago(j.SubmittedMs) })
	if more := int(v.ReservedJobs) - len(v.Reserved); more > 0 {
		t.Row("and " + ui.Count(more, "job", "jobs") + " more")
	}
}

func showWorkerJobs(t *ui.Table, title, since string, views []*pb.JobView, jobs map[uint64]*pb.Job, time func(*pb.JobView) string) {
	if len(views) == 0 {
		return
	}
	var rows [][]string
	for _, v := range views {
		rows = append(rows, append([]string{
			jobview.FormatID(v.Job),
			v.Client,
			fmt.Sprint(v.Slots),
			time(v),
			ui.ShownHint(v.CacheHint),
		}, ui.JobCells(jobs[v.Job])...))
	}
	t.Line("")
	t.Columns(slices.Concat([]ui.Column{
		{Title: title},
		{Title: "CLIENT", Room: 12, DropOrder: 2},
		{Title: "SLOTS"},
		{Title: since},
		{Title: "CACHE HINT", Room: 20, DropOrder: 1},
	}, ui.JobColumns), rows)
}

// shownPastJobs is how many finished jobs weir worker show lists.
const shownPastJobs = 10

// showPastJobs lists a worker's newest finished jobs, each with the result of its attempt on that worker.
func showPastJobs(ctx context.Context, t *ui.Table, cl *client.Client, w *pb.Worker) {
	list, err := jobview.FindJobs(ctx, cl, &pb.ListJobsRequest{
		Pool:   w.Pool,
		Worker: w.Name,
		States: []pb.JobState{pb.JobState_JOB_STATE_SETTLED},
		Limit:  shownPastJobs,
	})
	if err != nil {
		health.PrintRemarks(t, []string{"Its past jobs cannot be listed: " + cmdenv.ErrorMessage(err)}, 80)
		return
	}
	joblookup.AddProjects(ctx, cl.Jobs(), list.Jobs)
	var rows [][]string
	for _, j := range list.Jobs {
		for _, a := range slices.Backward(j.Attempts) {
			if a.Worker == w.Name {
				rows = append(rows, append([]string{
					jobview.FormatID(j.Id), j.Client, ui.OutcomeKind(a.Outcome.GetKind()), t.Ago(a.StartedMs), t.Between(a.StartedMs, a.EndedMs),
				}, ui.JobCells(j)...))
				break
			}
		}
	}
	if len(rows) == 0 {
		return
	}
	t.Line("")
	t.Columns(slices.Concat([]ui.Column{
		{Title: "PAST"},
		{Title: "CLIENT", Room: 12, DropOrder: 1},
		{Title: "RESULT"},
		{Title: "AGE"},
		{Title: "TOOK"},
	}, ui.JobColumns), rows)
	if list.NextBefore != 0 {
		t.Line("For more, run weir jobs with --pool and --worker")
	}
}

// describeStepLimits formats a worker's limits for one command or build step as FLAG=VALUE pairs.
func describeStepLimits(l *pb.Limits) string {
	var flags []string
	if n := l.GetMemoryBytes(); n > 0 {
		flags = append(flags, "step-memory="+bytesize.Size(n).String())
	}
	if n := l.GetCpuMillis(); n > 0 {
		flags = append(flags, fmt.Sprint("step-cpus=", float64(n)/1000))
	}
	if n := l.GetPids(); n > 0 {
		flags = append(flags, fmt.Sprint("step-pids=", n))
	}
	return strings.Join(flags, " ")
}
