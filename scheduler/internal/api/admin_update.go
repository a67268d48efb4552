package api

import (
	"context"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

// UpdateWorker tells a worker to update itself.
func (s *adminService) UpdateWorker(ctx context.Context, req *pb.UpdateWorkerRequest) (*pb.UpdateWorkerReply, error) {
	if err := auth.From(ctx).MayUsePool(req.Pool); err != nil {
		return nil, err
	}
	if req.BootId == "" {
		return nil, invalidError("update worker %s: the request lacks the worker's boot id: use 'weir worker update'", quote(req.Name))
	}
	fresh, over, err := s.Leader.Update(req.Pool, req.Name, req.BootId)
	if fresh {
		err = s.recordChange(ctx, &pb.RecordChange{Action: "worker.update", Pool: req.Pool, Target: req.Name})
	}
	return &pb.UpdateWorkerReply{Over: over}, err
}
