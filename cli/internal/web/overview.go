package web

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	queueShown   = 20 // jobs of each pool's queue
	maxPoolsRead = 30 // pools whose queues are read
	jobsShown    = 12
)

// overviewData is a snapshot of the cluster's state.
type overviewData struct {
	Pools    []poolRow
	Running  []jobRow
	Waiting  []jobRow
	Recent   []*pb.Job
	Problems []string
	Leader   string
	Nodes    int
	Queued   int64
	Runs     int64
	stale    bool // the data comes from a node that is not the leader
}

type poolRow struct {
	*pb.Pool
	Used   int64
	Oldest int64 // when the longest-waiting job was submitted
	Waits  template.HTML
}

type jobRow struct {
	*pb.JobView
	Pool string
}

func (s *Server) overviewPage(r *http.Request, v *viewer) (*page, error) {
	var nodes []nodeRow
	var asking sync.WaitGroup
	asking.Go(func() { nodes = v.nodeStatuses(r.Context()) })
	data, err := queryOrStale(r.Context(), v.connection, "overview", readOverview)
	asking.Wait()
	if err != nil {
		return nil, err
	}
	shown := *data // copy: the cached value is shared with other viewers
	shown.Pools = slices.Clone(data.Pools)
	for i, p := range shown.Pools {
		waits, since := v.eventFeed().Waits(p.Name)
		shown.Pools[i].Waits = drawWaitChart(waits, since, time.Now())
	}
	shown.addNodes(nodes)
	return &page{view: "overview", Title: "Overview", Command: "weir top", RefreshMs: 2000, Data: &shown}, nil
}

func readOverview(ctx context.Context, cl *client.Client, stale bool) (*overviewData, error) {
	d := &overviewData{stale: stale}
	var workers []*pb.Worker
	var pools []*pb.Pool
	queues := !stale // only the leader has the queues, and not every capability may read them
	g, asking := errgroup.WithContext(ctx)
	g.Go(func() error {
		r, err := cl.Admin().ListWorkers(asking, &pb.ListWorkersRequest{Stale: stale})
		if workers = r.GetWorkers(); client.Reason(err) == reason.Denied {
			queues, err = false, nil
		}
		return err
	})
	g.Go(func() error {
		r, err := findJobs(asking, cl, &pb.ListJobsRequest{Limit: jobsShown, States: stateFilters["settled"], MaxAgeMs: time.Hour.Milliseconds() * 24, Stale: stale})
		d.Recent = r.GetJobs()
		return err
	})
	g.Go(func() error {
		r, err := cl.Admin().ListPools(asking, &pb.ListPoolsRequest{Stale: stale})
		pools = r.GetPools()
		return err
	})
	if err := g.Wait(); err != nil {
		return nil, err
	}
	views := make([]*pb.PoolView, maxPoolsRead)
	read := d.readJobs
	if queues {
		read = func(ctx context.Context, cl *client.Client) error { return readQueues(ctx, cl, pools, views) }
	}
	if err := read(ctx, cl); err != nil {
		return nil, err
	}
	d.addPools(pools, views, workers)
	return d, nil
}

// readJobs lists the newest running and waiting jobs, without the details that only the queues have.
func (d *overviewData) readJobs(ctx context.Context, cl *client.Client) error {
	for state, rows := range map[string]*[]jobRow{"running": &d.Running, "queued": &d.Waiting} {
		r, err := cl.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Limit: jobsShown, States: stateFilters[state], Stale: d.stale})
		if err != nil {
			return err
		}
		for _, j := range r.Jobs {
			last := lastAttempt(j)
			*rows = append(*rows, jobRow{&pb.JobView{
				Job: j.Id, Client: j.Client, CacheHint: j.CacheHint, SubmittedMs: j.SubmittedMs, Worker: last.GetWorker(), StartedMs: last.GetStartedMs(),
			}, j.Pool})
		}
	}
	return nil
}

// readQueues reads the waiting and running jobs of the first maxPoolsRead pools.
func readQueues(ctx context.Context, cl *client.Client, pools []*pb.Pool, views []*pb.PoolView) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(4)
	for i, p := range pools[:min(len(pools), maxPoolsRead)] {
		if p.Queued+p.Running == 0 {
			continue
		}
		g.Go(func() (err error) {
			views[i], err = cl.Admin().ShowPool(ctx, &pb.ShowPoolRequest{Name: p.Name, Limit: queueShown})
			if client.Reason(err) == reason.NotFound { // deleted meanwhile
				err = nil
			}
			return err
		})
	}
	return g.Wait()
}

// addNodes adds the leader and the nodes' problems. These are listed first, since everything depends on the
// nodes.
func (d *overviewData) addNodes(rows []nodeRow) {
	voters := 0
	for _, n := range rows {
		if n.Label().Text == "leader" {
			d.Leader = n.Name
		}
		if n.Suffrage == "voter" {
			voters++
		}
	}
	d.Nodes = len(rows)
	problems := nodeProblems(rows)
	if d.stale {
		d.Leader = ""
		text := "The cluster has no leader: running builds continue, but no new ones start, and nothing can be changed."
		if voters > 1 {
			text += fmt.Sprintf(" %d of its %d nodes must run and reach each other.", voters/2+1, voters)
		}
		problems = append([]string{text}, problems...)
	}
	d.Problems = append(problems, d.Problems...)
}

func (d *overviewData) addPools(pools []*pb.Pool, views []*pb.PoolView, workers []*pb.Worker) {
	for i, p := range pools {
		row := poolRow{Pool: p, Used: p.Running} // slots of paused workers are neither free nor in use
		d.Queued += p.Queued
		d.Runs += p.Running
		if p.Pause != nil {
			d.Problems = append(d.Problems, "pool "+p.Name+" is paused"+reasonSuffix(p.Pause.Reason))
		}
		if p.Queued > 0 && p.WorkersConnected == 0 && !d.stale {
			d.Problems = append(d.Problems, fmt.Sprintf("pool %s has %s and no connected worker", p.Name, ui.Count(int(p.Queued), "waiting job", "waiting jobs")))
		}
		if i < len(views) && views[i] != nil {
			d.addJobs(&row, views[i])
		}
		d.Pools = append(d.Pools, row)
	}
	slices.SortStableFunc(d.Running, func(a, b jobRow) int { return cmp.Compare(b.StartedMs, a.StartedMs) })
	slices.SortStableFunc(d.Waiting, func(a, b jobRow) int { return cmp.Compare(a.SubmittedMs, b.SubmittedMs) })
	d.Running, d.Waiting = d.Running[:min(len(d.Running), jobsShown)], d.Waiting[:min(len(d.Waiting), jobsShown)]
	d.addWorkerProblems(workers)
}

func (d *overviewData) addJobs(pool *poolRow, v *pb.PoolView) {
	for _, j := range v.Queue {
		d.Waiting = append(d.Waiting, jobRow{j, pool.Name})
		if pool.Oldest == 0 || j.SubmittedMs < pool.Oldest {
			pool.Oldest = j.SubmittedMs
		}
	}
	for _, w := range v.Workers {
		for _, j := range w.Running {
			d.Running = append(d.Running, jobRow{j, pool.Name})
			pool.Used += max(int64(j.Slots)-1, 0) // its first slot is already counted
		}
	}
}

// addWorkerProblems reports workers that accept no jobs. Paused and disconnected workers get one line per
// group.
func (d *overviewData) addWorkerProblems(workers []*pb.Worker) {
	var paused, gone []string
	for _, w := range workers {
		switch {
		case w.Pause != nil:
			paused = append(paused, w.Name)
		case !w.Connected:
			gone = append(gone, w.Name)
		case w.Why != "":
			d.Problems = append(d.Problems, fmt.Sprintf("worker %s of pool %s takes no jobs: %s", w.Name, w.Pool, w.Why))
		}
	}
	if len(paused) > 0 {
		d.Problems = append(d.Problems, ui.Count(len(paused), "worker is paused", "workers are paused")+firstNames(paused))
	}
	if len(gone) > 0 && !d.stale { // only a leader knows
		d.Problems = append(d.Problems, ui.Count(len(gone), "worker is not connected", "workers are not connected")+firstNames(gone))
	}
}

// firstNames lists the first few names, after a colon.
func firstNames(names []string) string {
	const most = 5
	text := ": " + strings.Join(names[:min(len(names), most)], ", ")
	if len(names) > most {
		text += " and others"
	}
	return text
}

func reasonSuffix(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}
