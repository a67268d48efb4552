package web

import (
	"context"
	"net/http"
	"slices"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

const poolJobsShown = 100

// poolData is a pool. For a submit capability, it has only the counts and the client's own jobs.
type poolData struct {
	*pb.PoolView
	Waiting, Running []jobRow
	More             bool // more jobs wait than are listed
}

// poolPath returns the path to link to for a pool: its page, or the list of its jobs if the viewer
// may see only jobs.
func poolPath(v *viewer, pool string) string {
	if v.JobsOnly {
		return jobsQuery{Pool: pool}.path()
	}
	return pathTo("pool", pool)
}

func listPools(ctx context.Context, a *connection) ([]*pb.Pool, error) {
	list, err := queryOrStale(ctx, a, "pools", func(ctx context.Context, cl *client.Client, stale bool) (*pb.ListPoolsReply, error) {
		return cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{Stale: stale})
	})
	return list.GetPools(), err
}

func (s *Server) poolPage(r *http.Request, v *viewer) (*page, error) {
	name := r.PathValue("pool")
	if v.JobsOnly {
		return nil, &redirectError{poolPath(v, name)}
	}
	query := func(ctx context.Context, cl *client.Client, stale bool) (*poolData, error) {
		if stale || v.OwnJobsOnly() {
			return readPoolJobs(ctx, cl, name, stale)
		}
		view, err := cl.Admin().ShowPool(ctx, &pb.ShowPoolRequest{Name: name, Limit: poolJobsShown})
		if err != nil {
			return nil, err
		}
		d := &poolData{PoolView: view, Waiting: rowsOfViews(name, view.Queue), More: view.Pool.Queued > int64(len(view.Queue))}
		describeRows(ctx, cl, d.Waiting)
		return d, nil
	}
	data, err := queryOrStale(r.Context(), v.connection, "pool "+name, query)
	return &page{
		view:      "pool",
		Title:     "Pool " + name,
		Command:   ui.CommandLine([]string{"weir", "pool", "show", name}),
		RefreshMs: 2000,
		Data:      data,
	}, err
}

// readPoolJobs reads a pool and its jobs without using the pool's queue. Reading the queue needs a
// leader and a capability that allows it.
func readPoolJobs(ctx context.Context, cl *client.Client, name string, stale bool) (*poolData, error) {
	pool, err := cl.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: name, Stale: stale})
	if err != nil {
		return nil, err
	}
	d := &poolData{PoolView: &pb.PoolView{Pool: pool}}
	if d.Waiting, d.More, err = listRows(ctx, cl,
		&pb.ListJobsRequest{Pool: name, States: stateFilters["queued"], Limit: poolJobsShown, Stale: stale}); err != nil {
		return nil, err
	}
	slices.Reverse(d.Waiting)
	d.Running, _, err = listRows(ctx, cl, &pb.ListJobsRequest{Pool: name, States: stateFilters["running"], Limit: poolJobsShown, Stale: stale})
	return d, err
}

// changePool does what `weir pool pause` and `weir pool unpause` do.
func changePool(ctx context.Context, v *viewer, r *http.Request) (to, notice string, err error) {
	name := r.PathValue("pool")
	resume := r.PostFormValue("do") == "unpause"
	_, err = v.client.Admin().PausePool(ctx, &pb.PausePoolRequest{Name: name, Resume: resume, Reason: r.PostFormValue("reason")})
	notice = "Pool " + name + " is paused: it accepts jobs, but starts none."
	if resume {
		notice = "Pool " + name + " is starting jobs again."
	}
	return pathTo("pool", name), notice, err
}
