package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const workerJobsShown = 1000 // shown on a worker's page

// workerLabel returns a worker's state with its icon.
func workerLabel(w *pb.Worker) stateLabel {
	word := w.State
	if w.Pause != nil && word != "paused" {
		word += ", paused"
	}
	switch {
	case word == "": // only a leader knows
		return stateLabel{"off", "unknown"}
	case w.Pause != nil:
		return stateLabel{"off", strings.TrimPrefix(word, ", ")}
	case w.State == "ready" && w.Running > 0:
		return stateLabel{"run", word}
	case w.State == "ready":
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
	list, err := queryOrStale(r.Context(), v.connection, "workers", func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListWorkersReply, error) {
		return cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Stale: stale})
	})
	if err != nil {
		return nil, err
	}
	workers := slices.Clone(list.Workers)
	slices.SortStableFunc(workers, func(a, b *pb.Worker) int { return cmp.Or(cmp.Compare(a.Pool, b.Pool), cmp.Compare(a.Name, b.Name)) })
	return &page{view: "workers", Title: "Workers", Command: "weir worker list", RefreshMs: 3000, Data: workers}, nil
}

func (s *Server) workerPage(r *http.Request, v *viewer) (*page, error) {
	pool, name := r.PathValue("pool"), r.PathValue("name")
	view, err := cachedQuery(r.Context(), v.connection, "worker "+pool+"/"+name, func(ctx context.Context, cl *client.Client) (*pb.WorkerView, error) {
		return cl.Admin().ShowWorker(ctx, &pb.ShowWorkerRequest{Pool: pool, Name: name, Limit: workerJobsShown})
	})
	if err != nil {
		return nil, err
	}
	var used uint32
	for _, j := range view.Running {
		used += j.Slots
	}
	return &page{view: "worker", Title: "Worker " + name, Command: ui.CommandLine([]string{"weir", "worker", "show", pool, name}), RefreshMs: 2000, Data: struct {
		*pb.WorkerView
		Used uint32 // slots
	}{view, used}}, nil
}

func (s *Server) poolPage(r *http.Request, v *viewer) (*page, error) {
	name := r.PathValue("pool")
	view, err := cachedQuery(r.Context(), v.connection, "pool "+name, func(ctx context.Context, cl *client.Client) (*pb.PoolView, error) {
		return cl.Admin().ShowPool(ctx, &pb.ShowPoolRequest{Name: name, Limit: 100})
	})
	if err != nil {
		return nil, err
	}
	return &page{view: "pool", Title: "Pool " + name, Command: ui.CommandLine([]string{"weir", "pool", "show", name}), RefreshMs: 2000, Data: view}, nil
}

// changePool and changeWorker do what `weir pool` and `weir worker` do.
func changePool(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	name, resume := r.PathValue("pool"), r.PostFormValue("do") == "unpause"
	_, err = v.client.Admin().PausePool(ctx, &pb.PausePoolRequest{Name: name, Resume: resume, Reason: r.PostFormValue("reason")})
	notice = "Pool " + name + " is paused: it accepts jobs, but starts none."
	if resume {
		notice = "Pool " + name + " is starting jobs again."
	}
	return pathTo("pool", name), notice, err
}

func changeWorker(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	pool, name, why := r.PathValue("pool"), r.PathValue("name"), r.PostFormValue("reason")
	to = pathTo("worker", pool, name)
	switch r.PostFormValue("do") {
	case "pause", "unpause":
		resume := r.PostFormValue("do") == "unpause"
		_, err = v.client.Admin().PauseWorkers(ctx, &pb.PauseWorkersRequest{Pool: pool, Names: []string{name}, Resume: resume, Reason: why})
		if notice = "Worker " + name + " gets no new jobs. It is drained when its running jobs have finished."; resume {
			notice = "Worker " + name + " gets jobs again."
		}
		return to, notice, err
	case "evict":
		done, err := v.client.Admin().EvictJobs(ctx, &pb.EvictJobsRequest{Pool: pool, Worker: name, Reason: why})
		return to, fmt.Sprintf("%s went back to the queue.", ui.Count(len(done.GetJobs()), "job", "jobs")), err
	}
	return "", "", errBadRequest
}
