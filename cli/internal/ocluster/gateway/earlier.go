package gateway

import (
	"context"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// requestKeyRetention is how long the cluster is guaranteed to remember a request key. An older job
// cannot be found by its key.
var requestKeyRetention = 59 * time.Minute

// earlierJobs holds a client's jobs that a previous gateway process submitted so long ago that
// their request keys have expired. The cluster cancels these jobs soon unless their client returns.
type earlierJobs struct {
	lock  *semaphore.Weighted // guards pools; waiting for it can be cancelled
	pools map[string]map[digest][]uint64
}

func newEarlierJobs() earlierJobs {
	return earlierJobs{semaphore.NewWeighted(1), map[string]map[digest][]uint64{}}
}

// takeEarlierJob returns the id of a previous gateway's job with this digest, or 0. It returns each
// job only once.
func (a *account) takeEarlierJob(ctx context.Context, pool string, of digest) (uint64, error) {
	if time.Since(a.gateway.startedAt) > 2*orphanTimeout {
		return 0, nil
	}
	if err := a.earlier.lock.Acquire(ctx, 1); err != nil {
		return 0, context.Cause(ctx)
	}
	defer a.earlier.lock.Release(1)
	jobs, ok := a.earlier.pools[pool]
	if !ok {
		var err error
		if jobs, err = a.listEarlierJobs(ctx, pool); err != nil {
			return 0, err
		}
		a.earlier.pools[pool] = jobs
	}
	ids := jobs[of]
	if len(ids) == 0 {
		return 0, nil
	}
	jobs[of] = ids[1:]
	return ids[0], nil
}

func (a *account) listEarlierJobs(ctx context.Context, pool string) (map[digest][]uint64, error) {
	found := map[digest][]uint64{}
	req := &pb.ListJobsRequest{Pool: pool, Limit: 1000, States: []pb.JobState{
		pb.JobState_JOB_STATE_QUEUED, pb.JobState_JOB_STATE_BACKOFF, pb.JobState_JOB_STATE_RUNNING,
	}}
	for {
		page, err := a.client.Jobs().ListJobs(ctx, req)
		if err != nil {
			return nil, err
		}
		for _, j := range page.Jobs {
			if j.CancelRequested || time.Since(time.UnixMilli(j.SubmittedMs)) < requestKeyRetention {
				continue
			}
			whole, err := a.client.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: j.Id}) // listings omit the spec
			if client.Refused(err) {
				continue
			}
			if err != nil {
				return nil, err
			}
			of, _, err := a.digestJob(pool, whole.Spec)
			if err != nil {
				return nil, err
			}
			if whole.Spec.GetCancelOnDisconnect() && !isFinished(whole) {
				found[of] = append(found[of], j.Id)
			}
		}
		if page.NextBefore == 0 {
			return found, nil
		}
		req.Before = page.NextBefore
	}
}
