// Package joblookup fetches the details of jobs that the view of a pool or a worker lists only by
// id.
package joblookup

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/proto/pb"
)

const (
	parallelCalls = 16
	lookupTimeout = 2 * time.Second
)

// ByID fetches jobs by id, without their specs. It leaves out jobs that it cannot read in time,
// because they only add detail to a list.
func ByID(ctx context.Context, service pb.JobServiceClient, ids []uint64) map[uint64]*pb.Job {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(parallelCalls)
	jobs := map[uint64]*pb.Job{}
	for _, id := range ids {
		calls.Go(func() error {
			if j, err := service.GetJob(ctx, &pb.GetJobRequest{Id: id}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				j.Spec, jobs[id] = nil, j
			}
			return nil
		})
	}
	_ = calls.Wait()
	return jobs
}

// IDs returns the ids of the jobs in lists.
func IDs(lists ...[]*pb.JobView) (ids []uint64) {
	for _, list := range lists {
		for _, j := range list {
			ids = append(ids, j.Job)
		}
	}
	return ids
}
