package plan

import "github.com/tidwall/btree"

// This file matches jobs and workers from both sides: placeJob finds a worker for a new job, and
// fillWorker finds jobs for a worker with free slots. A job waits in the backlog, or is reserved in
// one worker's own queue. A job that needs more slots than are free may get a worker of its own, which
// reserves slots for the job as its running jobs end.

// matchWorkers makes all grants that are possible now. It fills extra slots, finds jobs for the
// workers in workerQueue, and steals jobs, until none of these makes progress.
func (p *Pool) matchWorkers() {
	if p.paused {
		return
	}
	for hasDecided := true; hasDecided; {
		hasDecided = p.fillExtraSlot() || p.fillNextWorker() || p.stealJob()
	}
}

// fillNextWorker fills the first queued worker, and reports whether there was one.
func (p *Pool) fillNextWorker() bool {
	if len(p.workerQueue) == 0 {
		return false
	}
	w := p.workerQueue[0]
	p.workerQueue = p.workerQueue[1:]
	w.enqueued = false
	p.fillWorker(w)
	return true
}

// fillWorker gives a worker all the jobs that it can take.
func (p *Pool) fillWorker(w *worker) {
	p.unmarkIdle(w)
	for w.isActive() && w.freeSlots() > 0 {
		j := p.nextJob(w)
		switch {
		case j == nil:
			p.markIdle(w)
			p.steal.addOverdue(w, p.now)
			return
		case j.slotsOn(w) <= w.freeSlots():
			p.grantJob(w, j)
		case w.wideJob == j:
			p.unmarkIdle(w)
			return // the worker keeps reserving slots for the job
		default:
			p.reserveSlots(w, j)
		}
	}
}

// nextJob returns the job that a worker should run next or reserve slots for. That is a job from its
// own queue, or the first job of the backlog that does not prefer another worker. If this worker
// was lost while it ran that job, it still takes the job, since no other worker is idle.
func (p *Pool) nextJob(w *worker) *job {
	for {
		j := p.nextCandidate(w)
		isFromBacklog := j != nil && j.place == waiting
		if !isFromBacklog || p.wasLost(w, j) || !p.reserveForPreferredWorker(j) {
			return j
		}
	}
}

// nextCandidate returns the job whose turn it is on a worker, from its own queue or the backlog, or nil.
func (p *Pool) nextCandidate(w *worker) *job {
	if w.wideJob != nil { // the worker is reserving slots for a job that needs several
		return p.nextWhileReservingSlots(w)
	}
	if j := p.rule.nextCandidate(w); j != nil {
		return j
	}
	// Only jobs that wait for their cache to be built are left; see cachebuild.go.
	return firstMatching(w.reserved, func(j *job) bool { return j.slotsOn(w) <= w.freeSlots() })
}

// backlogHead returns the first job of the backlog that fits the worker. If that job needs more
// slots than are free, and smaller jobs may still overtake it, backlogHead returns the first job
// for which enough slots are free.
func (p *Pool) backlogHead(w *worker) *job {
	best := p.firstInBacklog(w, func(*job) bool { return true })
	if best != nil && best.place == waiting && p.isSkippedAsTooWide(w, best) {
		best = p.firstInBacklog(w, func(j *job) bool { return j.slotsOn(w) <= w.freeSlots() })
	}
	return p.rule.takeTurn(w, best)
}

// isSkippedAsTooWide reports whether a job needs more slots than the worker has free, and smaller jobs may still overtake it.
func (p *Pool) isSkippedAsTooWide(w *worker, j *job) bool {
	return j.slotsOn(w) > w.freeSlots() && !p.mayReserveSlots(j)
}

// firstInBacklog returns the first wanted job among the heads of the worker's classes. A job that
// another worker reserves slots for counts only if it could start here at once.
func (p *Pool) firstInBacklog(w *worker, wanted func(*job) bool) (best *job) {
	var wide *job
	for _, c := range w.fits {
		j := c.waiting.first()
		isEarlier := j != nil && (best == nil || p.rule.goesBefore(j, best))
		if isEarlier && wanted(j) {
			best = j
		}
		if c.slotsOn(w) > w.freeSlots() {
			continue
		}
		j = minItem(c.awaitingSlots)
		isEarlier = j != nil && (wide == nil || backlogLess(j, wide))
		if isEarlier && wanted(j) {
			wide = j
		}
	}
	if wide != nil && (best == nil || !p.rule.overtakesWideJob(best, wide)) {
		return wide
	}
	return best
}

// firstReserved returns the first job of the worker's own queue that is not waiting for its cache
// to be built (see awaitsCacheBuild). Like backlogHead, it may skip a job that needs more slots than are
// free. A job of the same client with a higher priority goes first, if it could start as well.
func (p *Pool) firstReserved(w *worker) *job {
	own := minItem(w.reserved)
	if own != nil && (p.awaitsCacheBuild(w, own) || p.isSkippedAsTooWide(w, own)) {
		own = firstMatching(w.reserved, func(j *job) bool { return j.slotsOn(w) <= w.freeSlots() && !p.awaitsCacheBuild(w, j) })
	}
	if own == nil || w.prioritized.Len() == 0 {
		return own
	}
	maxSlots := max(w.freeSlots(), own.slotsOn(w))
	couldStart := func(j *job) bool { return j.slotsOn(w) <= maxSlots && !p.awaitsCacheBuild(w, j) }
	if best := higherPriorityMatching(w.prioritized, own, couldStart); best != nil {
		tradePlaces(best, own)
		return best
	}
	return own
}

// maxScanDepth is how many jobs of a queue are searched for one that may go before its head.
const maxScanDepth = 32

// firstMatching returns the first wanted job among the first maxScanDepth jobs of a queue, or nil.
func firstMatching(jobs *btree.BTreeG[*job], wanted func(*job) bool) (found *job) {
	scanned := 0
	jobs.Scan(func(j *job) bool {
		if wanted(j) {
			found = j
		}
		scanned++
		return found == nil && scanned < maxScanDepth
	})
	return found
}

// placeJob gives a new job to an idle worker, or adds it to the backlog, where a worker that
// reserves slots may take it.
// The first case that applies decides. A job that is reserved for an idle worker starts when matchWorkers
// next looks at that worker.
func (p *Pool) placeJob(j *job) {
	c := j.class
	p.mayFillExtraSlot = p.mayFillExtraSlot || c.interactive
	able := p.longestIdle(c.idleReady, j)      // an idle worker with enough free slots for the job
	partial := p.longestIdle(c.idlePartial, j) // an idle worker with too few
	switch {
	case p.isWorkspaceHeldBack(j.hint, c, p.lost[j.id]) && p.reserveForPreferredWorker(j): // that worker ignores the backlog
	case able == nil && partial == nil: // the job's worker is chosen when a slot is free
		p.addToBacklog(j)
		p.offerForBackfill(j)
	case able != nil && p.wasLost(able, j): // no other worker is idle
		p.reserveJob(able, j, p.history.Costs(j.client, j.hint).Uncached)
	case p.reserveForPreferredWorker(j): // the job waits for a particular worker
	case able != nil:
		p.reserveJob(able, j, p.history.Costs(j.client, j.hint).Uncached)
	case p.mayReserveSlots(j): // smaller jobs may no longer overtake this one
		p.reserveSlots(partial, j)
	default:
		p.addToBacklog(j)
		p.offerForBackfill(j)
	}
}

// reserveJob puts a job into a worker's own queue. cost is the job's estimated time there, in ms.
func (p *Pool) reserveJob(w *worker, j *job, cost int64) {
	j.place = reserved
	j.worker = w
	j.cost = cost
	w.reserved.Set(j)
	if j.rank > 0 {
		w.prioritized.Set(j)
	}
	j.class.reserved.Set(j)
	p.addLoad(w, cost)
	p.reserved++
	p.requeueWorker(w)
}
