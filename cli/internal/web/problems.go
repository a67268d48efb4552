package web

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// maxStuckShown is how many jobs that no worker can run are listed one by one.
const maxStuckShown = 3

// finding is a line at the top of the overview, and the path of the page that says more.
type finding struct{ Text, Path string }

func (d *overviewData) addProblem(path, format string, args ...any) {
	d.Problems = append(d.Problems, finding{fmt.Sprintf(format, args...), path})
}

// addNodes adds the leader and the nodes' problems. These are listed first, since everything depends on the
// nodes.
func (d *overviewData) addNodes(rows []nodeRow) {
	voters := 0
	for _, n := range rows {
		if n.Label().Text == "leader" {
			d.Leader = n.Name
		}
		if n.Suffrage == statename.Voter {
			voters++
		}
	}
	d.Nodes = len(rows)
	others := d.Problems
	d.Problems = nil
	if d.stale {
		d.Leader = ""
		text := "The cluster has no leader: running builds continue, but no new ones start, and nothing can be changed."
		if voters > 1 {
			text += fmt.Sprintf(" %d of its %d nodes must run and reach each other.", voters/2+1, voters)
		}
		d.addProblem("/cluster", "%s", text)
	}
	for _, text := range nodeProblems(rows) {
		d.addProblem("/cluster", "%s", text)
	}
	d.Problems = append(d.Problems, others...)
}

// addPoolProblems reports paused pools, and waiting jobs that will not start unless somebody acts.
func (d *overviewData) addPoolProblems(ctx context.Context, cl *client.Client, pools []*pb.Pool) error {
	listed := 0
	for _, p := range pools {
		path := pathTo("pool", p.Name)
		if p.Pause != nil {
			d.Pauses = append(d.Pauses, finding{"pool " + p.Name + " is paused" + reasonSuffix(p.Pause.Reason), path})
		}
		if d.stale || p.Queued == 0 {
			continue
		}
		if p.WorkersKnown == 0 {
			d.addProblem(path, "pool %s has no workers, and %s for one", p.Name, ui.Count(int(p.Queued), "job waits", "jobs wait"))
			continue
		}
		if p.WorkersConnected == 0 {
			d.addProblem(path, "pool %s has %s and no connected worker", p.Name, ui.Count(int(p.Queued), "waiting job", "waiting jobs"))
		}
		if p.Unrunnable == 0 {
			continue
		}
		var rows []jobRow
		if listed < maxStuckShown {
			var err error
			request := &pb.ListJobsRequest{Pool: p.Name, Unrunnable: true, Limit: uint32(maxStuckShown - listed)}
			if rows, _, err = listRows(ctx, cl, request); err != nil {
				return err
			}
			listed += len(rows)
		}
		d.addStuckJobs(p, rows)
	}
	return nil
}

// addStuckJobs reports the jobs of a pool that no worker can run. It names those in rows, and
// counts the rest.
func (d *overviewData) addStuckJobs(p *pb.Pool, rows []jobRow) {
	for _, row := range rows {
		d.addProblem(fmt.Sprint("/job/", row.Job), "job %d (%s) cannot start%s", row.Job,
			ui.Clip(ui.JobTitle(row.Details), 40), reasonSuffix(row.Why))
	}
	rest := int(p.Unrunnable) - len(rows)
	if rest <= 0 {
		return
	}
	path := jobsQuery{Pool: p.Name, Unrunnable: true}.path()
	jobs := ui.Count(rest, "waiting job", "waiting jobs")
	if len(rows) > 0 {
		jobs = ui.Count(rest, "more job", "more jobs")
	}
	d.addProblem(path, "pool %s has %s that no worker can run", p.Name, jobs)
}

// addWorkerProblems reports workers that accept no jobs, or keep failing. Paused and disconnected workers get
// one line per group.
func (d *overviewData) addWorkerProblems(workers []*pb.Worker) {
	var paused, gone []*pb.Worker
	for _, w := range workers {
		switch {
		case w.Pause != nil:
			paused = append(paused, w)
		case !w.Connected:
			gone = append(gone, w)
		case w.Why != "":
			d.addProblem(pathTo("worker", w.Pool, w.Name), "worker %s of pool %s takes no jobs: %s", w.Name, w.Pool, w.Why)
		}
	}
	for _, found := range ui.FindFailingWorkers(workers) {
		path := "/workers"
		if len(found.Workers) == 1 {
			path = pathTo("worker", found.Workers[0].Pool, found.Workers[0].Name)
		}
		d.addProblem(path, "%s", found.Text)
	}
	if len(paused) > 0 {
		d.Pauses = append(d.Pauses, describeWorkers(paused, "paused"))
	}
	if len(gone) > 0 && !d.stale { // only the leader knows which workers are connected
		d.Problems = append(d.Problems, describeWorkers(gone, "not connected"))
	}
}

// describeWorkers says that workers are in a state, and names the first few.
func describeWorkers(workers []*pb.Worker, state string) finding {
	const maxNames = 5
	if w := workers[0]; len(workers) == 1 {
		return finding{"worker " + w.Name + " is " + state + reasonSuffix(w.Pause.GetReason()), pathTo("worker", w.Pool, w.Name)}
	}
	var names []string
	for _, w := range workers[:min(len(workers), maxNames)] {
		names = append(names, w.Name)
	}
	text := fmt.Sprintf("%d workers are %s: %s", len(workers), state, strings.Join(names, ", "))
	if len(workers) > maxNames {
		text += " and others"
	}
	return finding{text, "/workers"}
}

func reasonSuffix(text string) string {
	if text == "" {
		return ""
	}
	return ": " + ui.Clip(text, 200)
}
