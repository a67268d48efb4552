package api

import (
	"cmp"
	"context"

	"github.com/weirbuild/weir/proto/pb"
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
func (s *adminService) ShowPool(ctx context.Context, req *pb.ShowPoolRequest) (*pb.PoolView, error) {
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
func (s *adminService) ShowWorker(ctx context.Context, req *pb.ShowWorkerRequest) (*pb.WorkerView, error) {
	if _, err := s.GetPool(ctx, &pb.GetPoolRequest{Name: req.Pool}); err != nil {
		return nil, err
	}
	limit := cmp.Or(min(int(req.Limit), maxWorkerJobs), maxWorkerJobs)
	if err := s.Leader.AwaitPlanner(ctx); err != nil {
		return nil, err
	}
	return s.Leader.ShowWorker(req.Pool, req.Name, limit)
}
