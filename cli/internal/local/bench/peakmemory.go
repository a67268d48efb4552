//go:build linux

package bench

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// measurePeakMemory returns the peak memory use of the worker and its processes during a job.
// Sampling slows the job down, so this run is not timed.
func (c *gitCluster) measurePeakMemory(ctx context.Context, spec *pb.JobSpec) (peakMB float64, err error) {
	sampling, stop := context.WithCancel(ctx)
	var sampler sync.WaitGroup
	sampler.Go(func() {
		for retry.Sleep(sampling, 10*time.Millisecond) == nil {
			peakMB = max(peakMB, residentTreeMB(c.worker.Pid()))
		}
	})
	_, err = c.timeJob(ctx, spec)
	stop()
	sampler.Wait()
	return peakMB, err
}
