package plan

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidwall/btree"
)

// A wide job is a job that needs more slots than any worker has free. At first, smaller jobs behind
// it overtake it. Once it has been at the head of the backlog for Policy.WideAfter, a worker
// reserves slots for it: the worker keeps freed slots unused until the job fits. If the job is
// reserved, that is the worker with its cache. Otherwise it is the worker that should have the
// slots soonest.
//
// On that worker, jobs for which shareRule.overtakesWideJob is true still go first. Later jobs may
// backfill the free slots if they should end before the worker's other builds have freed enough
// slots. Backfilling builds do not extend that time, so wrong estimates cannot delay the wide job
// forever.

// slotReservations holds the wide jobs that wait for a slot reservation, and the workers that have one.
type slotReservations struct {
	passedOver *btree.BTreeG[*job]    // wide jobs in the backlog that smaller jobs may overtake
	workers    *btree.BTreeG[*worker] // workers that reserve slots for a job
	startedAt  int64                  // when workers last started to reserve slots
}

func newSlotReservations() slotReservations {
	return slotReservations{
		passedOver: newTree(passedOverLess),
		workers:    newTree(func(a, b *worker) bool { return a.name < b.name }),
	}
}

func (r *slotReservations) isEmpty() bool { return r.passedOver.Len()+r.workers.Len() == 0 }

func (r *slotReservations) reset() {
	r.passedOver.Clear()
	r.workers.Clear()
}

// addReservation makes a worker reserve slots for a job.
func (r *slotReservations) addReservation(w *worker, j *job) {
	w.wideJob = j
	j.usage.adjustReservedSlots(j.slotsOn(w))
	r.workers.Set(w)
}

// releaseReservation stops a worker from reserving slots.
func (r *slotReservations) releaseReservation(w *worker) {
	w.wideJob.usage.adjustReservedSlots(-w.wideJob.slotsOn(w))
	w.wideJob = nil
	r.workers.Delete(w)
}

// pollDueJobs returns the jobs that have been passed over for wideAfter. It returns jobs at most once
// per searchInterval.
func (r *slotReservations) pollDueJobs(wideAfter, now int64) (due []*job) {
	if now-r.startedAt < searchInterval {
		return nil
	}
	r.passedOver.Scan(func(j *job) bool {
		if now-j.passedOverAt < wideAfter {
			return false
		}
		due = append(due, j)
		return true
	})
	if len(due) > 0 {
		r.startedAt = now
	}
	return due
}

func passedOverLess(a, b *job) bool {
	if a.passedOverAt != b.passedOverAt {
		return a.passedOverAt < b.passedOverAt
	}
	return a.id < b.id
}

// mayReserveSlots reports whether a worker should reserve slots for a job whose turn has come but that
// needs more slots than are free. The first call starts the period in which smaller jobs may
// overtake the job.
func (p *Pool) mayReserveSlots(j *job) bool {
	if j.passedOverAt == 0 && p.policy.WideAfter > 0 {
		j.passedOverAt = p.rule.passedOverSince(j)
		if j.place == waiting {
			p.slotReservations.passedOver.Set(j)
		}
	}
	return p.now-j.passedOverAt >= p.policy.WideAfter
}

// reserveSlotsForWideJobs makes workers reserve slots for the jobs that have been passed over for long enough. It
// runs at most once a second and scans the workers once per class, so that even many wide jobs do not
// delay events.
func (p *Pool) reserveSlotsForWideJobs() {
	if p.paused {
		return
	}
	soonest := map[*class][]*worker{}
	for _, j := range p.slotReservations.pollDueJobs(p.policy.WideAfter, p.now) {
		workers, scanned := soonest[j.class]
		if !scanned {
			workers = p.slotReservationCandidates(j.class)
		}
		for len(workers) > 0 && workers[0].wideJob != nil { // the worker is now reserving slots for another class
			workers = workers[1:]
		}
		if len(workers) > 0 && j.place == waiting {
			w := workers[0]
			workers = workers[1:]
			p.reserveSlots(w, j)
			p.requeueWorker(w)
			p.matchWorkers()
		}
		soonest[j.class] = workers
	}
}

// slotReservationCandidates returns the workers that could reserve slots for a class's jobs, the one that
// should have them soonest first.
func (p *Pool) slotReservationCandidates(c *class) []*worker {
	var workers []*worker
	waits := map[*worker]int64{}
	for _, w := range p.workers {
		if w.isActive() && w.wideJob == nil && c.fitsWorker(w) {
			workers = append(workers, w)
			waits[w], _ = w.timeUntilFree(c.slotsOn(w), func(l *lease) int64 { return l.remainingTime(p.now) })
		}
	}
	slices.SortFunc(workers, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(waits[a], waits[b]), strings.Compare(a.name, b.name))
	})
	return workers
}

// reserveSlots makes a worker reserve free slots for j. A job in the worker's own queue stays there.
func (p *Pool) reserveSlots(w *worker, j *job) {
	p.unmarkIdle(w)
	if j.place != reserved {
		p.unlinkJob(j)
		j.place = awaitingSlots
		j.worker = w
		j.class.awaitingSlots.Set(j)
	}
	p.slotReservations.addReservation(w, j)
}

// timeUntilFree estimates how long it takes until a worker has the given number of free slots, not
// counting backfilling builds. known is false if that depends on grants in flight.
func (w *worker) timeUntilFree(slots int, left func(*lease) int64) (wait int64, known bool) {
	free := w.freeSlots() + w.filling
	held := make([]*lease, 0, len(w.held))
	for _, l := range w.held {
		if w.wideJob != nil && l.fillsFor == w.wideJob.id {
			free += l.slots
		} else {
			held = append(held, l)
		}
	}
	slices.SortFunc(held, func(a, b *lease) int { return cmp.Compare(left(a), left(b)) })
	for _, l := range held {
		if free >= slots {
			break
		}
		free += l.slots
		wait = left(l)
	}
	return wait, free >= slots
}

// nextWhileReservingSlots returns the next job of a worker that reserves slots: a job ahead of the wide one,
// the wide job itself if it can start, or a job to backfill.
func (p *Pool) nextWhileReservingSlots(w *worker) *job {
	sooner := func(j *job) bool { return j.slotsOn(w) <= w.freeSlots() && p.rule.overtakesWideJob(j, w.wideJob) }
	own := firstMatching(w.reserved, sooner)
	j := p.rule.takeTurn(w, p.firstInBacklog(w, sooner))
	switch {
	case own != nil && (j == nil || p.rule.goesBefore(own, j)):
		return own
	case j != nil:
		return j
	case w.wideJob.slotsOn(w) > w.freeSlots():
		if j := p.findBackfill(w); j != nil {
			return j
		}
	}
	return w.wideJob
}

// findBackfill returns the first job that should end before a worker has the slots that it reserves.
func (p *Pool) findBackfill(w *worker) (best *job) {
	window := p.backfillWindow(w)
	if window == 0 {
		return nil
	}
	ends := func(j *job) bool { return j.slotsOn(w) <= w.freeSlots() && p.mayBackfill(w, j, window) }
	best = firstMatching(w.reserved, ends)
	for _, c := range w.fits {
		if c.slotsOn(w) > w.freeSlots() {
			continue
		}
		if j := c.waiting.firstMatching(ends); j != nil && (best == nil || p.rule.goesBefore(j, best)) {
			best = j
		}
	}
	return best
}

// mayBackfill reports whether a job may run on a worker that is reserving slots, given the time
// window until the worker has them. An interactive job may use any window: estimates say nothing
// about it, and a person should not wait while slots are idle.
func (p *Pool) mayBackfill(w *worker, j *job, window int64) bool {
	return (j.class.interactive && window > 0) || p.expectedRunTime(w, j) <= window
}

// backfillWindow returns how long a worker that reserves slots may run other jobs; 0: not at all. A
// build that has overrun its estimate is assumed to need another quarter of its time so far, which
// limits the further delay of the wide job.
func (p *Pool) backfillWindow(w *worker) int64 {
	wait, known := w.timeUntilFree(w.wideJob.slotsOn(w), func(l *lease) int64 {
		left := l.remainingTime(p.now)
		if p.now-l.started < l.expectedTime {
			return left
		}
		return left / 4
	})
	if !known || p.policy.WideAfter == 0 {
		return 0
	}
	return wait
}

// expectedRunTime returns how long a job should run on a worker.
func (p *Pool) expectedRunTime(w *worker, j *job) int64 {
	costs := p.history.Costs(j.client, j.hint)
	if j.hint != "" && p.history.Has(j.hint, w.name) {
		return costs.Cached
	}
	return costs.Uncached
}

// offerForBackfill lets one worker that reserves slots consider a job that has just entered the
// backlog. Among the first few such workers, it picks the one whose wide job is furthest back in
// the queue. The other workers see the job at the next Advance.
func (p *Pool) offerForBackfill(j *job) {
	var taker *worker
	scanned := 0
	p.slotReservations.workers.Scan(func(w *worker) bool {
		hasRoom := w.freeSlots() >= j.slotsOn(w) && j.class.fitsWorker(w)
		isBestSoFar := hasRoom && (taker == nil || backlogLess(taker.wideJob, w.wideJob))
		if isBestSoFar && (p.rule.overtakesWideJob(j, w.wideJob) || p.mayBackfill(w, j, p.backfillWindow(w))) {
			taker = w
		}
		scanned++
		return scanned < maxScanDepth
	})
	if taker != nil {
		p.requeueWorker(taker)
	}
}
