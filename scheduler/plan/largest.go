package plan

import (
	"slices"
	"strings"

	"github.com/weirbuild/weir/fsm"
)

// A job that requests resource limits runs only on the workers that can give it the most. If some
// worker satisfies the request in full, the job waits for such a worker. Otherwise it runs on the
// largest worker, so no request is too large to run. A worker counts while it is connected, and for
// returnGrace afterwards. A worker that takes no jobs counts only if it is known to satisfy the
// request.

// returnGrace is how long, in ms, jobs wait for a larger worker to reconnect after a disconnect or
// a change of leader. It is long enough for a restart or a quick reboot.
const returnGrace = 120_000

// isLargeEnough reports whether a worker with these resources gives the class's jobs about as much
// of their request as the best worker does.
func (c *class) isLargeEnough(worker fsm.Resources) bool {
	if c.request == nil {
		return true
	}
	leastMemory := c.best.memory
	if leastMemory < c.request.inFull().memory {
		// Allow 10% less, so that machines of one type all count as the largest although they
		// differ a little.
		leastMemory -= leastMemory / 10
	}
	given := c.request.allotmentFrom(worker)
	return given.memory >= leastMemory && given.cpuMillis >= c.best.cpuMillis && given.pids >= c.best.pids
}

// mayWaitFor reports whether the jobs of a class with a request would rather wait for a worker than run on a smaller one.
func (c *class) mayWaitFor(w *worker) bool {
	isKnownToSuffice := w.resources.Memory > 0 && c.request.allotmentFrom(w.resources) == c.request.inFull()
	isWorthWaitingFor := w.connected && (w.isActive() || isKnownToSuffice)
	return isWorthWaitingFor && c.couldRunIfLargeEnough(w)
}

// findBestAllotment returns the largest part of a class's request that any worker would give its
// jobs.
func (p *Pool) findBestAllotment(c *class) (best allotment) {
	consider := func(worker fsm.Resources) {
		if given := c.request.allotmentFrom(worker); given.exceeds(best) {
			best = given
		}
	}
	full := c.request.inFull()
	for _, w := range p.workers { // the order does not matter
		if c.mayWaitFor(w) {
			consider(w.resources)
		}
		if best == full {
			return best
		}
	}
	for _, a := range p.returning {
		if c.mightRunOn(a.record) {
			consider(a.record.Resources)
		}
	}
	return best
}

// updateBestAllotments recomputes the most that any worker gives each class with a request. Call it
// when workers have joined, left or paused, before any of them gets a job.
func (p *Pool) updateBestAllotments() {
	var changed []*class
	for _, c := range p.classes {
		if c.request == nil {
			continue
		}
		if best := p.findBestAllotment(c); best != c.best {
			c.best = best
			changed = append(changed, c)
		}
	}
	if len(changed) == 0 {
		return
	}
	slices.SortFunc(changed, func(a, b *class) int { return strings.Compare(a.key, b.key) })
	for _, c := range changed {
		p.updateHasWorkerNotHeldBack(c)
		p.findAlternatives(c)
	}
	for _, w := range p.workersByTurn() {
		for _, c := range changed {
			if slices.Contains(w.fits, c) != c.fitsWorker(w) {
				p.refitToClass(w, c)
			}
		}
	}
	p.updateRunnable()
	p.replanOnLargerWorkers(changed)
}

// replanOnLargerWorkers plans jobs again if the worker that they wait for is no longer large
// enough, or is held back and no longer their only choice.
func (p *Pool) replanOnLargerWorkers(classes []*class) {
	var misplaced []*job
	for _, c := range classes {
		for _, j := range slices.Concat(c.reserved.Items(), c.awaitingSlots.Items()) {
			if !c.isLargeEnough(j.worker.resources) || j.worker.isHeldBackFrom(c) {
				misplaced = append(misplaced, j)
				p.requeueWorker(j.worker)
			}
		}
	}
	p.sortByTurn(misplaced)
	p.replanJobs(misplaced)
}

// awaitReturn makes jobs with a request wait up to returnGrace for a disconnected worker, if its
// size is known.
func (p *Pool) awaitReturn(record *fsm.Worker) {
	if _, ok := p.returning[record.Name]; !ok && record.Resources.Memory > 0 {
		p.returning[record.Name] = absence{record, p.now + returnGrace}
	}
}

// giveUpOnWorker stops waiting for a worker to return, after the state has forgotten it. The
// worker's session may still be open.
func (p *Pool) giveUpOnWorker(name string) {
	if w, ok := p.workers[name]; ok {
		w.isForgotten = true
	}
	p.stopExpecting(name)
	if _, ok := p.returning[name]; ok {
		delete(p.returning, name)
		p.updateBestAllotments()
		p.matchWorkers()
	}
}
