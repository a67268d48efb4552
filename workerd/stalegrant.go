package workerd

import (
	"context"
	"errors"
	"time"

	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/session"
)

// awaitRenewal keeps a build from starting while its lease may have expired, as after a freeze of the
// worker. The stop of such a lease comes no later than the next renewal. awaitRenewal returns an error
// if the build must not start.
func (w *Worker) awaitRenewal(a *attempt) error {
	if !w.mayHaveExpired(a) {
		return nil
	}
	w.log.Info("job waits for a renewal before it starts: its lease may have expired", "lease", a.lease, "job", a.grant.Job)
	tick := time.Tick(renewalCheckInterval)
	for {
		select {
		case <-tick:
		case <-a.ctx.Done():
		}
		isRenewed := !w.mayHaveExpired(a) // Read this first: the renewal's stops have then been handled.
		switch cause := context.Cause(a.ctx); {
		case errors.Is(cause, executor.ErrCancelled):
			return cause
		case a.isFenced():
			return &grantRefusedError{executor.ErrFenced.Error()}
		case cause == nil && isRenewed:
			return nil
		// A worker with --one-job retires as soon as it has a grant, and still runs that job.
		case cause != nil, w.shutdown.isCaused(^byRetirement):
			return &grantRefusedError{errShuttingDown.Error()}
		}
	}
}

// mayHaveExpired reports whether the last renewal is older than the lease time, or so old that the attempt
// would be killed for its renewal timeout.
func (w *Worker) mayHaveExpired(a *attempt) bool {
	age := session.Boottime() - w.session.Renewed()
	ttl := w.session.LeaseTTL()
	if a.grant.LeashMs > 0 && age >= withoutKillMargin(durationFromMillis(a.grant.LeashMs)) {
		return true
	}
	return ttl > 0 && age >= ttl
}
