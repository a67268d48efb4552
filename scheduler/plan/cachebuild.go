package plan

// A job may be reserved for a worker that is still building the job's cache. If the job started at
// once, it would occupy a slot while it waited for that build. So in a pool whose workers steal,
// the job stays in the queue, and the worker runs other jobs until the cache is ready. Urgent jobs never wait
// like this, because less urgent jobs would then go before them.

// awaitsCacheBuild reports whether a reserved job should wait for a running build that is creating its
// cache on the worker. The job stops waiting once that build takes longer than expected.
func (p *Pool) awaitsCacheBuild(w *worker, j *job) bool {
	if !p.policy.Steal || j.hint == "" || j.urgent {
		return false
	}
	l := p.pendingCaches.buildOn(w, j.hint)
	return l != nil && p.now-l.started < l.expectedTime
}
