package api

import (
	"cmp"
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// Limits on the jobs listed for a queue or a worker, so that the answer fits into one
// message.
const (
	defaultShown  = 20
	maxShown      = 200
	maxWorkerJobs = 1000
)

// ShowPool returns a pool's waiting jobs and why they wait, what its workers do, and how
// far its clients are ahead of their fair shares.
func (s *Server) ShowPool(ctx context.Context, req *pb.ShowPoolRequest) (*pb.PoolView, error) {
	pool, err := s.GetPool(ctx, &pb.GetPoolRequest{Name: req.Name})
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(min(int(req.Limit), maxShown), defaultShown)
	if err := s.Leader.AwaitPlanner(ctx); err != nil {
		return nil, err
	}
	view, err := s.Leader.ShowPool(req.Name, limit)
	if err != nil {
		return nil, err
	}
	view.Pool = pool
	return view, nil
}

// ShowWorker returns the jobs that a worker runs and those that wait for it.
func (s *Server) ShowWorker(ctx context.Context, req *pb.ShowWorkerRequest) (*pb.WorkerView, error) {
	if _, err := s.GetPool(ctx, &pb.GetPoolRequest{Name: req.Pool}); err != nil {
		return nil, err
	}
	limit := cmp.Or(min(int(req.Limit), maxWorkerJobs), maxWorkerJobs)
	if err := s.Leader.AwaitPlanner(ctx); err != nil {
		return nil, err
	}
	return s.Leader.ShowWorker(req.Pool, req.Name, limit)
}

// evictions is the number of evictions that EvictJobs proposes concurrently.
const evictions = 64

// EvictJobs evicts running jobs from a worker: the named ones, or all. They are queued again, unless they run at most once.
func (s *Server) EvictJobs(ctx context.Context, req *pb.EvictJobsRequest) (*pb.EvictJobsReply, error) {
	if err := auth.From(ctx).MayUsePool(req.Pool); err != nil {
		return nil, err
	}
	evicted, err := s.findJobsToEvict(ctx, req)
	if err != nil {
		return nil, err
	}
	why := cmp.Or(req.Reason, "by an operator")
	var g errgroup.Group
	g.SetLimit(evictions)
	done := make([]bool, len(evicted))
	for i, j := range evicted {
		g.Go(func() error {
			expire := &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{
				Lease: uint64(j.Lease), Why: pb.OutcomeKind_OUTCOME_EVICTED, Message: why,
			}}
			r, err := s.proposeAsCaller(ctx, &pb.Command{MinLevel: fsm.PauseLevel, Op: expire})
			if r.Refusal != nil && r.Refusal.Kind == fsm.Fenced {
				return nil // the attempt has ended meanwhile
			}
			done[i] = err == nil
			return err
		})
	}
	err = g.Wait()
	reply := &pb.EvictJobsReply{}
	for i, j := range evicted {
		if done[i] {
			reply.Jobs = append(reply.Jobs, uint64(j.ID))
		}
		if done[i] && j.AtMostOnce {
			reply.AtMostOnce = append(reply.AtMostOnce, uint64(j.ID))
		}
	}
	return reply, err
}

// findJobsToEvict finds the requested jobs. If the worker does not run one of them, it returns an
// error and nothing is evicted.
func (s *Server) findJobsToEvict(ctx context.Context, req *pb.EvictJobsRequest) (jobs []*fsm.Job, err error) {
	running := map[uint64]*fsm.Job{}
	known := false
	err = s.readState(ctx, false, func(st *fsm.State) {
		_, known = st.Worker(req.Pool, req.Worker)
		for j := range st.WorkerLeases(req.Pool, req.Worker) {
			running[uint64(j.ID)] = j
			if len(req.Jobs) == 0 {
				jobs = append(jobs, j)
			}
		}
	})
	if err == nil && !known {
		err = &fsm.Refusal{
			Kind: fsm.NotFound,
			Message: fmt.Sprintf("there is no worker %s in pool %s: 'weir worker list' shows the workers",
				quote(req.Worker), quote(req.Pool)),
		}
	}
	if err != nil {
		return nil, err
	}
	for _, id := range req.Jobs {
		j, ok := running[id]
		if !ok {
			return nil, &fsm.Refusal{
				Kind: fsm.Refused,
				Message: fmt.Sprintf("worker %s is not running job %d: 'weir worker show %s %s' lists its jobs",
					req.Worker, id, req.Pool, req.Worker),
			}
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}
