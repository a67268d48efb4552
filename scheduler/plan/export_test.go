package plan

// Queued returns how many jobs wait.
func (p *Pool) Queued() int { return p.queued }

// Workload returns the estimated cost, in ms, and the number of the jobs that are reserved for a
// worker.
func (p *Pool) Workload(name string) (cost int64, jobs int) {
	w, ok := p.workers[name]
	if !ok {
		return 0, 0
	}
	return w.workload, w.reserved.Len()
}
