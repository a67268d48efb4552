package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

func newWorkerShow(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "show POOL NAME", Short: "Show a worker, its running jobs and the jobs reserved for it",
		Args: cobra.ExactArgs(2), ValidArgsFunction: e.completeWorkers,
		RunE: func(c *cobra.Command, args []string) error {
			out, err := e.outputPrinter()
			if err != nil {
				return err
			}
			return e.withClient(func(cl *client.Client) error {
				v, err := cl.Admin().ShowWorker(c.Context(), &pb.ShowWorkerRequest{Pool: args[0], Name: args[1]})
				return printReply(out, v, err, func(t *ui.Table) { showWorker(t, v) })
			})
		},
	}
	e.addClientFlags(c)
	e.addOutputFlag(c, &pb.WorkerView{})
	return c
}

func showWorker(t *ui.Table, v *pb.WorkerView) {
	w := v.Worker
	t.Row("worker", w.Name)
	t.Row("pool", w.Pool)
	t.Row("state", workerState(w))
	showPause(t, w.Pause)
	showWrapped(t, "why", w.Why)
	showWrapped(t, "takes", strings.Join(w.Kinds, " "))
	for _, m := range w.Missing {
		showWrapped(t, "lacks", cmp.Or(jobkind.Named(m.Name).String(), m.Name)+": "+m.Why)
	}
	t.Row("jobs", fmt.Sprintf("%d running, on %d slots", w.Running, w.Slots))
	if v.ReservedJobs > 0 {
		t.Row("reserved", fmt.Sprintf("%s for it, expected to take %s", ui.Count(int(v.ReservedJobs), "job waits", "jobs wait"), ui.Short(time.Duration(v.WorkloadMs)*time.Millisecond)))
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
	showWrapped(t, "labels", strings.Join(labels, " "))
	t.Row("version", t.Clip(formatVersion(w.Version, w.Revision), 64))
	t.Row("first seen", formatDateTime(w.FirstSeenMs))
	showWorkerJobs(t, "RUNNING", "FOR", v.Running, func(j *pb.JobView) string { return t.Ago(j.StartedMs) })
	showWorkerJobs(t, "RESERVED", "AGE", v.Reserved, func(j *pb.JobView) string { return t.Ago(j.SubmittedMs) })
	if more := int(v.ReservedJobs) - len(v.Reserved); more > 0 {
		t.Row("and " + ui.Count(more, "job", "jobs") + " more")
	}
}

func showWorkerJobs(t *ui.Table, title, since string, jobs []*pb.JobView, time func(*pb.JobView) string) {
	if len(jobs) == 0 {
		return
	}
	t.Line("")
	t.Row(title, "CLIENT", "SLOTS", since, "CACHE HINT")
	for _, j := range jobs {
		t.Row(j.Job, t.Clip(j.Client, 20), j.Slots, time(j), orDash(t.Clip(j.CacheHint, 30)))
	}
}

func newWorkerEvict(e *env) *cobra.Command {
	var why string
	c := &cobra.Command{
		Use: "evict POOL NAME [JOB...]", Short: "Move running jobs from a worker back to the queue",
		Long: "Move running jobs from a worker back to their places in the queue: the named jobs, or all. The worker kills " +
			"their processes. This does not count as a failed attempt. Pause the worker first, or it may get the same jobs " +
			"again.",
		Example: "  weir worker pause linux w1 && weir worker evict linux w1",
		Args:    cobra.MinimumNArgs(2), ValidArgsFunction: e.completeWorkers,
		RunE: func(c *cobra.Command, args []string) error {
			req := &pb.EvictJobsRequest{Pool: args[0], Worker: args[1], Reason: why}
			for _, text := range args[2:] {
				id, err := parseJobID(text)
				if err != nil {
					return err
				}
				req.Jobs = append(req.Jobs, id)
			}
			return e.withClient(func(cl *client.Client) error {
				r, err := cl.Admin().EvictJobs(c.Context(), req)
				return e.reportSuccess(err, "moved %s from worker %s back to the queue", ui.Count(len(r.GetJobs()), "job", "jobs"), args[1])
			})
		},
	}
	e.addClientFlags(c)
	c.Flags().StringVar(&why, "reason", "", "`text` to keep in the jobs' history")
	return c
}
