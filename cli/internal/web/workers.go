package web

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/jobs/joblookup"
	"github.com/weirbuild/weir/cli/internal/jobs/jobview"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// How many jobs a worker's page lists.
const (
	workerJobsShown = 1000
	pastJobsShown   = 20
)

// workerLabel returns a worker's state with its icon.
func workerLabel(w *pb.Worker) stateLabel {
	word := w.State
	if w.Pause != nil && word != statename.WorkerPaused {
		word += ", paused"
	}
	switch {
	case word == "": // only the leader knows a worker's state
		return stateLabel{"off", "unknown"}
	case w.Pause != nil:
		return stateLabel{"off", strings.TrimPrefix(word, ", ")}
	case w.State == statename.WorkerReady && w.Blame != nil:
		return stateLabel{"bad", ui.WorkerState(w)}
	case w.State == statename.WorkerReady && w.Running > 0 && w.UsedSlots >= w.Slots:
		return stateLabel{"run", "full"}
	case w.State == statename.WorkerReady && w.Running > 0:
		return stateLabel{"run", "busy"}
	case w.State == statename.WorkerReady:
		return stateLabel{"good", word}
	case w.Connected:
		return stateLabel{"wait", word}
	}
	return stateLabel{"bad", word}
}

func formatLabels(w *pb.Worker) string {
	var all []string
	for _, l := range w.Labels {
		all = append(all, l.Name+"="+l.Value)
	}
	return strings.Join(all, " ")
}

func (s *Server) workersPage(r *http.Request, v *viewer) (*page, error) {
	query := func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListWorkersReply, error) {
		return cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Stale: stale})
	}
	list, err := queryOrStale(r.Context(), v.connection, "workers", query)
	if err != nil {
		return nil, err
	}
	workers := slices.Clone(list.Workers)
	slices.SortStableFunc(workers, func(a, b *pb.Worker) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name)) })
	return &page{view: "workers", Title: "Workers", Command: "weir worker list", RefreshMs: 3000, Data: workers}, nil
}

// workerData is a worker and its jobs.
type workerData struct {
	*pb.WorkerView
	Used          uint32 // slots in use
	Jobs, Waiting []jobRow
	Delivering    []jobRow // jobs that wait for artifacts from the worker
	Past          []*pb.Job
	AllJobs       string // the path of the list of all the worker's jobs
}

// workerPath returns the path to link to for a worker: its page, or the list of its jobs if the
// viewer may not see workers.
func workerPath(v *viewer, pool, name string) string {
	if v.JobsOnly || v.OwnJobsOnly() {
		return jobsQuery{Pool: pool, Worker: name}.path()
	}
	return pathTo("worker", pool, name)
}

func (s *Server) workerPage(r *http.Request, v *viewer) (*page, error) {
	pool, name := r.PathValue("pool"), r.PathValue("name")
	if v.JobsOnly || v.OwnJobsOnly() {
		return nil, &redirectError{workerPath(v, pool, name)}
	}
	query := func(ctx context.Context, cl *client.Client) (*workerData, error) {
		return readWorker(ctx, cl, pool, name)
	}
	d, err := cachedQuery(r.Context(), v.connection, "worker "+pool+"/"+name, query)
	return &page{
		view:      "worker",
		Title:     "Worker " + name,
		Command:   ui.CommandLine([]string{"weir", "worker", "show", pool, name}),
		RefreshMs: 2000,
		Data:      d,
	}, err
}

// readWorker reads a worker and its jobs. For a worker that has left the cluster, it returns only
// the past jobs.
func readWorker(ctx context.Context, cl *client.Client, pool, name string) (*workerData, error) {
	d := &workerData{AllJobs: jobsQuery{Pool: pool, Worker: name}.path()}
	past, err := findJobs(ctx, cl, &pb.ListJobsRequest{Pool: pool, Worker: name, States: stateFilters["settled"], Limit: pastJobsShown})
	if err != nil {
		return nil, err
	}
	d.Past = past.GetJobs()
	joblookup.AddProjects(ctx, cl.Jobs(), d.Past)
	d.WorkerView, err = cl.Admin().ShowWorker(ctx, &pb.ShowWorkerRequest{Pool: pool, Name: name, Limit: workerJobsShown})
	if client.Reason(err) == reason.NotFound && len(d.Past) > 0 {
		return d, nil
	}
	if err != nil {
		return nil, err
	}
	for _, j := range d.Running {
		d.Used += j.Slots
	}
	d.Jobs = rowsOfViews(pool, d.Running)
	d.Waiting = rowsOfViews(pool, d.Reserved)
	d.Delivering = rowsOfViews(pool, d.AwaitingArtifacts)
	describeRows(ctx, cl, d.Jobs, d.Waiting, d.Delivering)
	return d, nil
}

// changeWorker pauses or unpauses a worker, or evicts its jobs, like the subcommands of `weir
// worker`.
func changeWorker(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	pool := r.PathValue("pool")
	name := r.PathValue("name")
	why := r.PostFormValue("reason")
	to = pathTo("worker", pool, name)
	switch r.PostFormValue("do") {
	case "pause", "unpause":
		resume := r.PostFormValue("do") == "unpause"
		_, err = v.client.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{Pool: pool, Names: []string{name}, Resume: resume, Reason: why})
		notice = "Worker " + name + " gets no new jobs. It is drained when its running jobs have finished."
		if resume {
			notice = "Worker " + name + " gets jobs again."
		}
		return to, notice, err
	case "evict":
		req := &pb.EvictJobsRequest{Pool: pool, Worker: name, Reason: why}
		done, err := v.client.Admin().EvictJobs(ctx, req)
		stopped := done.GetAtMostOnce()
		notice = ui.Count(jobview.CountMoved(done, nil), "job", "jobs") + " went back to the queue."
		if len(stopped) > 0 {
			notice += " Stopped " + jobview.NameJobs(stopped) + ": a job that runs at most once is not repeated."
		}
		for _, note := range jobview.DescribeEviction(req, done) {
			notice += " " + note
		}
		return to, notice, err
	}
	return "", "", errBadRequest
}
