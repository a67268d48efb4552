package workerd

import (
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/simulated"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/session"
)

const (
	// renewalCheckInterval is how often renewal timeouts are checked. They are polled because a
	// single long timer would stand still while the machine sleeps.
	renewalCheckInterval = 100 * time.Millisecond
	// maxKillMargin is the most by which a job is killed ahead of its renewal timeout. The margin
	// is an eighth of the timeout, up to this limit.
	maxKillMargin = 2 * time.Second
	// watchdogKillDelay is how long this process may take to kill a job before the watchdog kills
	// this process.
	watchdogKillDelay = time.Second
)

// enforceRenewalTimeout kills an attempt of a job with a concurrency key if the cluster
// acknowledges no renewal of its lease within the grant's renewal timeout. It does so a
// little early, since the cluster then gives the key to another job. If this process
// freezes, its watchdog kills it and all that it runs. Call stop as soon as the build has
// ended: a kill after that would only make it run again. Further calls do nothing.
func (w *Worker) enforceRenewalTimeout(a *attempt) (stop func()) {
	if a.grant.LeashMs <= 0 {
		return func() {}
	}
	w.checkRenewal(a) // check once before the job begins
	over := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		defer w.watchdog.Release(a.lease)
		tick := time.Tick(renewalCheckInterval)
		for {
			select {
			case <-over:
				return
			case <-tick:
				w.checkRenewal(a)
			}
		}
	}()
	return sync.OnceFunc(func() {
		close(over)
		<-ended
	})
}

// checkRenewal kills an attempt whose renewal timeout is nearly over, and gives the
// watchdog its next deadline.
func (w *Worker) checkRenewal(a *attempt) {
	length := durationFromMillis(a.grant.LeashMs)
	now := session.Boottime()
	renewed := w.session.Renewed()
	until := renewed + length
	if now-renewed >= withoutKillMargin(length) {
		if a.stop(executor.ErrUnrenewed) {
			w.log.Warn("killing job: the cluster acknowledged no renewal of its lease within the renewal timeout",
				"lease", a.lease, "job", a.grant.Job, "timeout", length)
		}
		until = now + watchdogKillDelay
	}
	if simulated.HasFakeClock {
		return // the watchdog is a process on the real clock
	}
	if err := w.watchdog.Allow(a.lease, until); err != nil {
		a.stop(err)
	}
}

// withoutKillMargin returns how long a job with a renewal timeout may run after a renewal.
func withoutKillMargin(timeout time.Duration) time.Duration {
	return timeout - min(timeout/8, maxKillMargin)
}

// findShortestRenewalTimeout returns 0 if no attempt has a renewal timeout.
func (w *Worker) findShortestRenewalTimeout() (shortest time.Duration) {
	for _, a := range w.table.listAttempts() {
		if timeout := durationFromMillis(a.grant.LeashMs); timeout > 0 && (shortest == 0 || timeout < shortest) {
			shortest = timeout
		}
	}
	return shortest
}
