// Package joblookup fetches the details that lists of jobs lack.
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

// ByID fetches jobs by id. Their specs have only what ui.JobProject needs. It leaves out jobs that it cannot
// read in time, because they only add detail to a list.
func ByID(ctx context.Context, service pb.JobServiceClient, ids []uint64) map[uint64]*pb.Job {
	return fetchJobs(ctx, service, ids, false)
}

// AddProjects gives the jobs of a list, which have no specs, what ui.JobProject needs. It is only for display.
func AddProjects(ctx context.Context, service pb.JobServiceClient, jobs []*pb.Job) {
	var ids []uint64
	for _, j := range jobs {
		if j.GetSummary().GetRepository() == "" {
			ids = append(ids, j.Id)
		}
	}
	found := fetchJobs(ctx, service, ids, true) // a spec never changes, so any node may answer
	for _, j := range jobs {
		j.Spec = found[j.Id].GetSpec()
	}
}

func fetchJobs(ctx context.Context, service pb.JobServiceClient, ids []uint64, mayBeStale bool) map[uint64]*pb.Job {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	var mu sync.Mutex
	var calls errgroup.Group
	calls.SetLimit(parallelCalls)
	jobs := map[uint64]*pb.Job{}
	for _, id := range ids {
		calls.Go(func() error {
			if j, err := service.GetJob(ctx, &pb.GetJobRequest{Id: id, Stale: mayBeStale}); err == nil {
				mu.Lock()
				defer mu.Unlock()
				j.Spec = keepProject(j.Spec)
				jobs[id] = j
			}
			return nil
		})
	}
	_ = calls.Wait()
	return jobs
}

// keepProject drops most of a spec, which may be large.
func keepProject(spec *pb.JobSpec) *pb.JobSpec {
	if spec.GetUpload() == "" {
		return nil
	}
	return &pb.JobSpec{Upload: spec.Upload, CacheHint: spec.CacheHint, Layers: &pb.UploadLayers{Project: spec.Layers.GetProject()}}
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
