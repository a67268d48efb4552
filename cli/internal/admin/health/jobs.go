package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// DescribeUnrunnable returns a remark for each pool with jobs that no worker can run, with the reason
// for the newest one, and for each pool whose jobs wait because none of its workers is ready. It returns none
// if the caller may not list pools.
func DescribeUnrunnable(ctx context.Context, cl *client.Client, workers []*pb.Worker) (remarks []string) {
	ctx, cancel := context.WithTimeout(ctx, listWorkersTimeout)
	defer cancel()
	list, _ := cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
	for _, p := range list.GetPools() {
		remarks = append(remarks, describeUnreadyPool(p, workers)...)
		if p.Unrunnable == 0 {
			continue
		}
		// Do not call this a problem: the pool may be scaled to zero, with a worker about to start.
		if p.WorkersKnown == 0 {
			remarks = append(remarks, fmt.Sprintf("Pool %s has no workers, and %s for one.",
				p.Name, ui.Count(int(p.Unrunnable), "job waits", "jobs wait")))
			continue
		}
		text := fmt.Sprintf("Problem: pool %s has %s that no worker can run", p.Name, ui.Count(int(p.Unrunnable), "job", "jobs"))
		oneUnrunnable := &pb.ListJobsRequest{Pool: p.Name, Unrunnable: true, Limit: 1}
		if found, err := jobview.FindJobs(ctx, cl, oneUnrunnable); err == nil && len(found.Jobs) > 0 {
			if r, err := cl.Jobs().Explain(ctx, &pb.ExplainRequest{Id: found.Jobs[0].Id}); err == nil {
				text += fmt.Sprintf(" (job %d: %s)", r.Job.Id, r.Why)
			}
		}
		remarks = append(remarks, text+". Add a suitable worker, or cancel what 'weir jobs --state unrunnable' lists.")
	}
	return remarks
}

// describeUnreadyPool returns a remark if jobs wait in a pool that has workers, but none that takes jobs.
// A worker that a new leader still awaits may be ready.
func describeUnreadyPool(p *pb.Pool, workers []*pb.Worker) []string {
	isOfPool := func(w *pb.Worker) bool { return w.Pool == p.Name }
	takesJobs := func(w *pb.Worker) bool {
		isImpaired := w.State == statename.WorkerNotReady && w.Impaired
		return isOfPool(w) && (w.State == statename.WorkerReady || w.State == statename.WorkerAwaited || isImpaired)
	}
	waiting := p.Queued - p.Unrunnable
	if waiting <= 0 || !slices.ContainsFunc(workers, isOfPool) || slices.ContainsFunc(workers, takesJobs) {
		return nil
	}
	return []string{fmt.Sprintf("Problem: pool %s has no ready worker, and %s for one. 'weir worker list %[1]s' shows their states.",
		p.Name, ui.Count(int(waiting), "job waits", "jobs wait"))}
}

const maxUnreadyNamed = 5

// DescribeFailingWorkers returns a remark for each pool with workers that keep failing, and for the first few workers that are not ready.
func DescribeFailingWorkers(workers []*pb.Worker) (remarks []string) {
	for _, found := range ui.FindFailingWorkers(workers) {
		w := found.Workers[0]
		remarks = append(remarks, fmt.Sprintf("Problem: %s. 'weir worker show %s %s' lists its jobs.", found.Text, w.Pool, w.Name))
	}
	unready := slices.DeleteFunc(slices.Clone(workers), func(w *pb.Worker) bool {
		return w.State != statename.WorkerNotReady || w.Pause != nil
	})
	for _, w := range unready[:min(len(unready), maxUnreadyNamed)] {
		problem := "takes no jobs"
		if w.Impaired {
			problem = "is not ready"
		}
		remarks = append(remarks, ui.Clean(fmt.Sprintf("Problem: worker %s of pool %s %s: %s", w.Name, w.Pool, problem, w.Why)))
	}
	if len(unready) > maxUnreadyNamed {
		remarks = append(remarks, fmt.Sprintf("In all, %d workers are not ready: see 'weir worker list'.", len(unready)))
	}
	return remarks
}

// DescribeDeadWorkers returns a remark for each pool with workers that have died lately.
func DescribeDeadWorkers(workers []*pb.Worker) (remarks []string) {
	byPool := map[string][]*pb.Worker{}
	for _, w := range workers {
		if w.Death != nil {
			byPool[w.Pool] = append(byPool[w.Pool], w)
		}
	}
	for _, pool := range slices.Sorted(maps.Keys(byPool)) {
		remarks = append(remarks, ui.Clean(describeDeaths(pool, byPool[pool])))
	}
	return remarks
}

func describeDeaths(pool string, dead []*pb.Worker) string {
	if len(dead) == 1 {
		return fmt.Sprintf("Problem: worker %s of pool %s has died or is cut off: it has been silent for %s. "+
			"Start it, or run 'weir worker forget %[2]s %[1]s' if it is gone for good.",
			dead[0].Name, pool, ui.Short(time.Duration(dead[0].Death.SilentMs)*time.Millisecond))
	}
	var names []string
	for _, w := range dead {
		names = append(names, w.Name)
	}
	return fmt.Sprintf("Problem: %d workers of pool %s have died or are cut off: %s. "+
		"Start them, or run 'weir worker forget' for those that are gone for good.",
		len(dead), pool, ui.AbbreviateNames(names))
}
