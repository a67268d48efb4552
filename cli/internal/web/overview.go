package web

import (
	"cmp"
	"context"
	"html/template"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	queueShown   = 20 // jobs of each pool's queue
	maxPoolsRead = 30 // pools whose queues are read
	jobsShown    = 10
)

// overviewData is a snapshot of the cluster's state.
type overviewData struct {
	Pools            []poolRow
	Running, Waiting jobList
	Recent           []*pb.Job
	Problems, Pauses []finding
	Leader           string
	Nodes            int
	OwnOnly          bool     // the lists have only the jobs of the viewer's client and of Sharing; the counts cover all clients
	Sharing          []string // the clients whose shared jobs are in the lists
	stale            bool     // the data comes from a node that is not the leader
}

// jobList is some of the jobs in one state.
type jobList struct {
	Rows  []jobRow
	Total int64 // number of jobs in this state, across all clients
	More  bool  // there are more jobs visible to the viewer than those in Rows
}

// Others is the number of jobs that the viewer cannot see, or 0 if it is not known.
func (l jobList) Others() int64 {
	if l.More {
		return 0
	}
	return l.Total - int64(len(l.Rows))
}

type poolRow struct {
	*pb.Pool
	Used   int64         // slots in which jobs run
	Oldest int64         // when the longest-waiting job was submitted
	Waits  template.HTML // a chart of the recent waiting times
}

func (s *Server) overviewPage(r *http.Request, v *viewer) (*page, error) {
	if v.JobsOnly {
		return s.jobsPage(r, v)
	}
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

// readOverview fetches the pools, jobs and problems for the overview page. A viewer who may not list the workers
// still gets the page, with OwnOnly set. stale allows answers from a node that is not the leader.
func readOverview(ctx context.Context, cl *client.Client, stale bool) (*overviewData, error) {
	d := &overviewData{stale: stale}
	var workers []*pb.Worker
	var pools []*pb.Pool
	g, asking := errgroup.WithContext(ctx)
	g.Go(func() error {
		r, err := cl.Admin().ListWorkers(asking, &pb.ListWorkersRequest{Stale: stale})
		workers = r.GetWorkers()
		if client.Reason(err) == reason.Denied {
			d.OwnOnly = true
			err = nil
		}
		return err
	})
	g.Go(func() error {
		r, err := findJobs(asking, cl, &pb.ListJobsRequest{
			Limit:        jobsShown,
			States:       stateFilters["settled"],
			LastFinished: true,
			MaxAgeMs:     time.Hour.Milliseconds() * 24,
			WithShared:   true,
			Stale:        stale,
		})
		d.Recent = r.GetJobs()
		joblookup.AddProjects(asking, cl.Jobs(), d.Recent)
		if r.GetWithShared() {
			d.Sharing = r.SharedClients
		}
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
	for _, p := range pools {
		// not Slots - FreeSlots: a paused worker's slots are neither free nor in use
		d.Pools = append(d.Pools, poolRow{Pool: p, Used: p.Running})
		d.Waiting.Total += p.Queued
		d.Running.Total += p.Running
	}
	if err := d.readJobs(ctx, cl, pools); err != nil {
		return nil, err
	}
	for _, l := range []*jobList{&d.Running, &d.Waiting} {
		// the counts were read a moment before the rows, and may disagree
		l.Total = max(l.Total, int64(len(l.Rows)))
		l.More = l.More || (!d.OwnOnly && l.Total > int64(len(l.Rows)))
	}
	err := d.addPoolProblems(ctx, cl, pools)
	d.addWorkerProblems(workers)
	return d, err
}

// readJobs finds the jobs that started last and those that have waited longest. That needs the
// pools' queues, which only the leader has and not every capability may read. Without them, it
// lists the newest jobs instead.
func (d *overviewData) readJobs(ctx context.Context, cl *client.Client, pools []*pb.Pool) (err error) {
	if d.stale || d.OwnOnly {
		for state, l := range map[string]*jobList{"running": &d.Running, "queued": &d.Waiting} {
			if l.Rows, l.More, err = listRows(ctx, cl,
				&pb.ListJobsRequest{Limit: jobsShown, States: stateFilters[state], WithShared: true, Stale: d.stale}); err != nil {
				return err
			}
		}
		return nil
	}
	views := make([]*pb.PoolView, maxPoolsRead)
	if err := readQueues(ctx, cl, pools, views); err != nil {
		return err
	}
	for i, view := range views {
		if view != nil {
			d.addJobs(&d.Pools[i], view)
		}
	}
	running, waiting := d.Running.Rows, d.Waiting.Rows
	slices.SortStableFunc(running, func(a, b jobRow) int { return cmp.Compare(b.StartedMs, a.StartedMs) })
	slices.SortStableFunc(waiting, func(a, b jobRow) int { return cmp.Compare(a.SubmittedMs, b.SubmittedMs) })
	d.Running.Rows = running[:min(len(running), jobsShown)]
	d.Waiting.Rows = waiting[:min(len(waiting), jobsShown)]
	describeRows(ctx, cl, d.Running.Rows, d.Waiting.Rows)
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

func (d *overviewData) addJobs(pool *poolRow, v *pb.PoolView) {
	d.Waiting.Rows = append(d.Waiting.Rows, rowsOfViews(pool.Name, v.Queue)...)
	for _, j := range v.Queue {
		if pool.Oldest == 0 || j.SubmittedMs < pool.Oldest {
			pool.Oldest = j.SubmittedMs
		}
	}
	for _, w := range v.Workers {
		d.Running.Rows = append(d.Running.Rows, rowsOfViews(pool.Name, w.Running)...)
		for _, j := range w.Running {
			pool.Used += max(int64(j.Slots)-1, 0) // its first slot is already counted
		}
	}
}
