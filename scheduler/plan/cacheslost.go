package plan

import "slices"

// CachesLost plans jobs again that wait for a worker because of its cache, after the worker has lost
// that cache.
func (p *Pool) CachesLost(name string) {
	w, ok := p.workers[name]
	if !ok {
		return
	}
	var cold []*job
	w.reserved.Scan(func(j *job) bool {
		if j.hint != "" && !p.history.Has(j.hint, name) && !slices.Contains(p.warming[j.hint], name) {
			cold = append(cold, j)
		}
		return true
	})
	p.replanJobs(cold)
	p.requeueWorker(w) // it may have gathered slots for one of them
	p.matchWorkers()
}
