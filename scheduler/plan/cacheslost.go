package plan

import "slices"

// CachesLost is called after a worker has lost caches. It plans those jobs again that were waiting
// for the worker because of a cache that is now gone.
func (p *Pool) CachesLost(name string) {
	w, ok := p.workers[name]
	if !ok {
		return
	}
	var cold []*job
	w.reserved.Scan(func(j *job) bool {
		if j.hint != "" && !p.history.Has(j.hint, name) && !slices.Contains(p.pendingCaches.warming[j.hint], name) {
			cold = append(cold, j)
		}
		return true
	})
	p.replanJobs(cold)
	p.requeueWorker(w) // the worker may have been keeping slots free for one of these jobs
	p.matchWorkers()
}
