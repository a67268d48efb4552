package cli

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/proto/seal"
)

func newPoolShow(e *env) *cobra.Command {
	var limit uint32
	c := &cobra.Command{
		Use: "show NAME", Short: "Show a pool's settings, queue, workers and clients",
		Long: "Show a pool's settings, the waiting jobs and why they wait, the jobs that its workers run or have reserved, and " +
			"how far each client is ahead of its fair share. With a submit capability or --stale, only the settings and " +
			"counts are shown.",
		Args: cobra.ExactArgs(1), ValidArgsFunction: e.completePools,
		RunE: func(c *cobra.Command, args []string) error {
			out, err := e.outputPrinter()
			if err != nil {
				return err
			}
			return e.withClient(func(cl *client.Client) error {
				if !e.stale {
					view, err := cl.Admin().ShowPool(c.Context(), &pb.ShowPoolRequest{Name: args[0], Limit: limit})
					if client.Reason(err) != reason.Denied {
						return printReply(out, view, err, func(t *ui.Table) { showPoolView(t, view, formatJobID) })
					}
				}
				p, err := cl.Admin().GetPool(c.Context(), &pb.GetPoolRequest{Name: args[0], Stale: e.stale})
				return printReply(out, p, err, func(t *ui.Table) { showPool(t, p) })
			})
		},
	}
	c.Flags().Uint32Var(&limit, "limit", 20, "largest `number` of jobs to list from the queue and from each worker, at most 200")
	e.addOutputFlag(c, &pb.PoolView{}, &pb.Pool{})
	e.addStaleFlag(c)
	return c
}

func showPool(t *ui.Table, p *pb.Pool) {
	t.Row("pool", p.Name)
	showPause(t, p.Pause)
	t.Row("jobs", fmt.Sprintf("%d queued, %d running, %d finished", p.Queued, p.Running, p.Settled))
	t.Row("workers", formatWorkerCount(p))
	t.Row("slots", fmt.Sprintf("%d on connected workers, %d free", p.Slots, p.FreeSlots))
	secrets := "not possible yet: make a key with weir pool rotate-key"
	if r := p.Effective.GetRecipient(); r != "" {
		secrets = "encrypted to key " + seal.KeyID(r)
	}
	t.Row("secrets", secrets)
	set, defaults := settingsText(p)
	showWrapped(t, "settings", set)
	showWrapped(t, "defaults", defaults)
}

// showPoolView shows a whole pool within 80 columns. name returns a job's name.
func showPoolView(t *ui.Table, v *pb.PoolView, name func(uint64) string) {
	showPool(t, v.Pool)
	if len(v.Queue) > 0 {
		t.Line("")
		showQueue(t, v, name)
	}
	if len(v.Workers) > 0 {
		t.Line("")
		showPoolWorkers(t, v.Workers, name)
	}
	if len(v.Shares) == 0 {
		return
	}
	t.Line("")
	t.Row("CLIENT", "RATE", "WAITING", "RUNNING", "AHEAD OF ITS SHARE")
	for _, h := range v.Shares {
		t.Row(t.Clip(h.Client, 28), formatRate(h.Rate), h.Waiting, h.Running, formatShareLead(h.AheadMs))
	}
}

func showQueue(t *ui.Table, v *pb.PoolView, name func(uint64) string) {
	t.Row("QUEUED", "CLIENT", "AGE", "SLOTS", "WHY IT WAITS; WHAT ITS SHARE SAYS")
	for _, q := range v.Queue {
		text := q.Why
		if q.Urgent {
			text = "urgent; " + text
		}
		for i, why := range append(ui.Wrap(text, 38), ui.Wrap(describeQueueTurn(t, q), 38)...) {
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

// describeQueueTurn says when a waiting job's turn comes by its client's share, how much of the share
// it costs, and its cache hint.
func describeQueueTurn(t *ui.Table, q *pb.JobView) string {
	text := "costs " + ui.Short(time.Duration(q.CostMs)*time.Millisecond)
	if q.NotBeforeMs == 0 { // otherwise the back-off decides, and the reason shows its time
		text = "due " + t.Due(q.FairStartMs) + ", " + text
	}
	if q.CacheHint != "" {
		text += "; hint " + t.Clip(q.CacheHint, 64)
	}
	return text
}

func showPoolWorkers(t *ui.Table, workers []*pb.WorkerView, name func(uint64) string) {
	t.Row("WORKER", "STATE", "RUNNING", "RESERVED", "JOBS")
	for _, v := range workers {
		w := v.Worker
		lines := ui.Wrap(jobNames(v.Running, int(w.Running), name), 19)
		if v.ReservedJobs > 0 {
			lines = append(lines, ui.Short(time.Duration(v.WorkloadMs)*time.Millisecond)+" reserved")
		}
		if lines[0] == "" && len(lines) > 1 {
			lines = lines[1:]
		}
		t.Row(t.Clip(w.Name, 16), t.Clip(workerState(w), 20), fmt.Sprintf("%d/%d", w.Running, w.Slots), v.ReservedJobs, lines[0])
		for _, line := range lines[1:] {
			t.Row("", "", "", "", line)
		}
	}
}

// jobNames lists jobs and says how many more there are.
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
