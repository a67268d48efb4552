package cli

import (
	"fmt"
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
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/proto/seal"
)

func newPoolShow(e *cmdenv.Env) *cobra.Command {
	var limit uint32
	c := &cobra.Command{
		Use: "show NAME", Short: "Show a pool's settings, queue, workers and clients",
		Long: "Show a pool's settings, the waiting jobs and why they wait, the jobs that its workers run or have reserved, and " +
			"its clients. With a submit capability or --stale, only the settings and counts are shown.\n\n" +
			"SHARE is the slots that a client's rate gives it among the clients whose jobs can run. HOLDS is the slots of its running jobs, and " +
			"RECENTLY their average over the last minutes. With --shares ocluster, AHEAD says how far a client has run ahead of its rate.",
		Args: cobra.ExactArgs(1), ValidArgsFunction: completePools(e),
		RunE: func(c *cobra.Command, args []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				if !e.Stale {
					view, err := cl.Admin().ShowPool(c.Context(), &pb.ShowPoolRequest{Name: args[0], Limit: limit})
					if client.Reason(err) != reason.Denied {
						return cmdenv.PrintReply(out, view, err, func(t *ui.Table) {
							ids := joblookup.IDs(view.Queue, runningJobs(view, int(limit)))
							showPoolWithJobs(t, view, jobview.FormatID, joblookup.ByID(c.Context(), cl.Jobs(), ids))
						})
					}
				}
				p, err := cl.Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: args[0], Stale: e.Stale})
				return cmdenv.PrintReply(out, p, err, func(t *ui.Table) { showPool(t, p) })
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 20, "largest `number` of jobs to list from the queue and from each worker, at most 200")
	e.AddOutputFlag(c, &pb.PoolView{}, &pb.Pool{})
	e.AddStaleFlag(c)
	return c
}

func showPool(t *ui.Table, p *pb.Pool) {
	t.Row("pool", p.Name)
	ui.ShowPause(t, p.Pause)
	t.Row("jobs", fmt.Sprintf("%d queued, %d running, %d finished", p.Queued, p.Running, p.Settled))
	switch {
	case p.Unrunnable > 0 && p.WorkersKnown == 0:
		t.Row("waiting", "the pool has no workers")
	case p.Unrunnable > 0:
		t.Row("problem", "no worker can run "+ui.Count(int(p.Unrunnable), "queued job", "queued jobs"))
	}
	t.Row("workers", ui.FormatWorkerCount(p))
	t.Row("slots", fmt.Sprintf("%d on connected workers, %d free", p.Slots, p.FreeSlots))
	secrets := "not possible yet: make a key with weir pool rotate-key"
	if r := p.Effective.GetRecipient(); r != "" {
		secrets = "encrypted to key " + seal.KeyID(r)
	}
	t.Row("secrets", secrets)
	set, defaults := settingsText(p)
	ui.ShowWrapped(t, "settings", set)
	ui.ShowWrapped(t, "defaults", defaults)
}

// showPoolView prints a pool's settings, queue, workers and clients within 80 columns. name formats
// a job id.
func showPoolView(t *ui.Table, v *pb.PoolView, name func(uint64) string) {
	showPoolWithJobs(t, v, name, nil)
}

// showPoolWithJobs is like showPoolView, but also describes each job that it finds in jobs.
func showPoolWithJobs(t *ui.Table, v *pb.PoolView, name func(uint64) string, jobs map[uint64]*pb.Job) {
	showPool(t, v.Pool)
	if len(v.Queue) > 0 {
		t.Line("")
		showQueue(t, v, name, jobs)
	}
	if len(v.Workers) > 0 {
		t.Line("")
		showPoolWorkers(t, v.Workers, name)
	}
	showRunningJobs(t, v, jobs)
	if len(v.Shares) == 0 {
		return
	}
	t.Line("")
	showShares(t, v.Shares)
}

// showShares lists each client's share of the pool. The column AHEAD appears only for pools with
// --shares ocluster.
func showShares(t *ui.Table, shares []*pb.ShareView) {
	clientWidth := 24
	titles := []any{"CLIENT", "RATE", "WAITING", "RUNNING", "SHARE", "HOLDS", "RECENTLY"}
	isAnyAhead := slices.ContainsFunc(shares, func(h *pb.ShareView) bool { return h.AheadMs > 0 })
	if isAnyAhead {
		clientWidth = 16
		titles = append(titles, "AHEAD")
	}
	t.Row(titles...)
	for _, h := range shares {
		row := []any{t.Clip(h.Client, clientWidth), ui.FormatRate(h.Rate), h.Waiting, h.Running}
		for _, cell := range ui.ShareCells(h) {
			row = append(row, cell)
		}
		if isAnyAhead {
			row = append(row, formatShareLead(h.AheadMs))
		}
		t.Row(row...)
	}
}

// runningJobs returns at most limit of the jobs that a pool's workers run.
func runningJobs(v *pb.PoolView, limit int) (running []*pb.JobView) {
	for _, w := range v.Workers {
		running = append(running, w.Running...)
	}
	return running[:min(len(running), limit)]
}

func showRunningJobs(t *ui.Table, v *pb.PoolView, jobs map[uint64]*pb.Job) {
	var rows [][]string
	for _, w := range v.Workers {
		for _, r := range w.Running {
			if j := jobs[r.Job]; j != nil {
				rows = append(rows, append([]string{jobview.FormatID(r.Job), r.Client, w.Worker.Name, t.Ago(r.StartedMs)}, ui.JobCells(j)...))
			}
		}
	}
	if len(rows) > 0 {
		t.Line("")
		t.Columns(slices.Concat([]ui.Column{
			{Title: "RUNNING"},
			{Title: "CLIENT", Room: 12, DropOrder: 1},
			{Title: "WORKER", Room: 12},
			{Title: "FOR"},
		}, ui.JobColumns), rows)
	}
}

func showQueue(t *ui.Table, v *pb.PoolView, name func(uint64) string, jobs map[uint64]*pb.Job) {
	t.Row("QUEUED", "CLIENT", "AGE", "SLOTS", "JOB, AND WHY IT WAITS")
	for _, q := range v.Queue {
		text := ui.OrDash(q.Why)
		if q.Urgent {
			text = "urgent; " + text
		}
		var lines []string
		for _, part := range []string{ui.DescribeJob(jobs[q.Job], 38), text, describeHint(t, q)} {
			if part != "" {
				lines = append(lines, ui.Wrap(part, 38)...)
			}
		}
		for i, why := range lines {
			if i > 0 {
				t.Row("", "", "", "", why)
				continue
			}
			t.Row(name(q.Job), t.Clip(q.Client, 12), t.Ago(q.SubmittedMs), q.Slots, why)
		}
	}
	if more := v.Pool.Queued - int64(len(v.Queue)); more > 0 {
		t.Row("and " + ui.Count(int(more), "job", "jobs") + " more")
	}
}

func describeHint(t *ui.Table, q *pb.JobView) string {
	if ui.ShownHint(q.CacheHint) == "" {
		return ""
	}
	return "hint " + t.Clip(q.CacheHint, 64)
}

func showPoolWorkers(t *ui.Table, workers []*pb.WorkerView, name func(uint64) string) {
	t.Row("WORKER", "STATE", "SLOTS", "RESERVED", "JOBS")
	for _, v := range workers {
		w := v.Worker
		lines := ui.Wrap(jobNames(v.Running, int(w.Running), name), 19)
		if v.ReservedJobs > 0 {
			lines = append(lines, ui.Short(time.Duration(v.WorkloadMs)*time.Millisecond)+" reserved")
		}
		if lines[0] == "" && len(lines) > 1 {
			lines = lines[1:]
		}
		t.Row(t.Clip(w.Name, 16), t.Clip(ui.DescribeWorkerState(w), 20), ui.WorkerLoad(w), v.ReservedJobs, lines[0])
		for _, line := range lines[1:] {
			t.Row("", "", "", "", line)
		}
	}
}

// jobNames joins the names of jobs. If all, the total number, is larger, it appends "and N more".
func jobNames(jobs []*pb.JobView, all int, name func(uint64) string) string {
	var words []string
	for _, j := range jobs {
		words = append(words, name(j.Job))
	}
	if more := all - len(jobs); more > 0 {
		words = append(words, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(words, " ")
}

func formatShareLead(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return ui.Short(time.Duration(ms) * time.Millisecond)
}
