package plan

// A job may be reserved for a worker that is still making its cache. If it started at once, it
// would take a slot and wait there for that build. So if workers steal, the job is parked: its
// worker runs other jobs until the cache is ready. Urgent jobs are never parked, because less
// urgent ones would go before them.

// cacheKey is a worker's cache for one hint.
type cacheKey struct{ worker, hint string }

// isParked reports whether a reserved job should wait for a build on its worker. It does not wait
// for a build that takes longer than expected.
func (p *Pool) isParked(w *worker, j *job) bool {
	if !p.policy.Steal || j.hint == "" || j.urgent {
		return false
	}
	l, ok := p.cacheBuilds[cacheKey{w.name, j.hint}]
	return ok && p.now-l.started < l.expectedTime
}
