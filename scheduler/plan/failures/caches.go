package failures

import "slices"

const (
	// maxFailedHints limits the number of cache hints for which failures are remembered. Many hints
	// are never used again.
	maxFailedHints = 10_000
	// maxWorkersPerHint limits each list in cacheFailures.
	maxWorkersPerHint = 32
)

// Caches records the failures of jobs with a cache hint, by hint. A worker's cache is failing once
// two consecutive jobs with its hint have failed on that worker, until one succeeds there.
type Caches map[string]*cacheFailures

// cacheFailures lists, for one cache hint, the workers on which the latest job with that hint
// failed, either once or repeatedly. The newest failure is last.
type cacheFailures struct {
	once       []string
	repeatedly []string
}

// FailingWorkers returns the workers whose cache for a hint is failing. The caller must not keep or
// change the list.
func (c Caches) FailingWorkers(hint string) []string {
	if f, ok := c[hint]; ok {
		return f.repeatedly
	}
	return nil
}

// RecordFailure counts a failed job, and reports whether the worker's cache begins to be failing.
func (c Caches) RecordFailure(hint, worker string) (isNewlyFailing bool) {
	f, ok := c[hint]
	if !ok {
		if len(c) == maxFailedHints {
			clear(c) // a hint that is still in use is recorded again after two more failures
		}
		f = &cacheFailures{}
		c[hint] = f
	}
	switch {
	case slices.Contains(f.repeatedly, worker):
	case slices.Contains(f.once, worker):
		f.once = without(f.once, worker)
		f.repeatedly = appendRecent(f.repeatedly, worker, maxWorkersPerHint)
		return true
	default:
		f.once = appendRecent(f.once, worker, maxWorkersPerHint)
	}
	return false
}

// RecordSuccess forgets the failures with a hint on a worker.
func (c Caches) RecordSuccess(hint, worker string) {
	f, ok := c[hint]
	if !ok {
		return
	}
	f.once = without(f.once, worker)
	f.repeatedly = without(f.repeatedly, worker)
	if len(f.once)+len(f.repeatedly) == 0 {
		delete(c, hint)
	}
}

// Forget forgets all failures on a worker.
func (c Caches) Forget(worker string) {
	for hint := range c {
		c.RecordSuccess(hint, worker)
	}
}
