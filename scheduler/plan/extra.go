package plan

import (
	"cmp"
	"slices"
	"strings"
)

// A worker may have extra slots, which only interactive jobs use. Interactive jobs always count
// against the extra slots first, however they were granted, so a new leader needs no record of
// which job has which slot. Once the extra slots are full, interactive jobs compete for the
// ordinary slots like all other jobs.

// extraSlotWaitLimit is how long, in ms, a job waits for the worker with its workspace while another
// worker has a free extra slot.
const extraSlotWaitLimit = 3000

// interactiveSlots returns the slots of the worker's interactive leases and grants in flight.
func (w *worker) interactiveSlots() int { return w.leasedInteractive + w.pendingInteractive }

func (w *worker) freeExtraSlots() int {
	if w.isAtMaxJobs() {
		return 0
	}
	return max(w.extraSlots-w.interactiveSlots(), 0)
}

// hasExtraSlotsFor reports whether a job of the class could start in the worker's extra slots.
func (w *worker) hasExtraSlotsFor(c *class) bool {
	return c.mayUseExtraSlotsOf(w) && c.slots <= w.freeExtraSlots()
}

// mayUseExtraSlotsOf reports whether the class's jobs may use the worker's extra slots. They must
// be interactive and reserve no memory, because an extra slot comes with no memory.
func (c *class) mayUseExtraSlotsOf(w *worker) bool { return c.interactive && !c.reservesMemoryOn(w) }

// extraTurnLess orders the jobs that wait for extra slots. Urgent jobs go first. Then comes the
// client that holds the fewest slots for interactive jobs, and then the client that holds the
// fewest slots in total.
func extraTurnLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent || a.usage == b.usage:
		return rankLess(a, b)
	case a.usage.interactive != b.usage.interactive:
		return a.usage.interactive < b.usage.interactive
	case a.usage.held != b.usage.held:
		return a.usage.held < b.usage.held
	}
	return startedEarlier(a.usage, b.usage)
}

// fillExtraSlot grants a free extra slot to an interactive job, and reports whether it did. It has
// to scan the workers, so it runs only after a change that concerns interactive jobs, and at each
// Advance.
func (p *Pool) fillExtraSlot() bool {
	if !p.mayFillExtraSlot || len(p.interactive) == 0 {
		return false
	}
	var best *job
	var taker *worker
	free := p.workersWithExtraSlots()
	for _, j := range p.interactive { // the order does not matter
		if len(free) == 0 {
			break
		}
		if !j.mayTakeExtraSlot() || (best != nil && extraTurnLess(best, j)) {
			continue
		}
		if w := p.findExtraSlot(j, free); w != nil {
			best = j
			taker = w
		}
	}
	if best == nil {
		p.mayFillExtraSlot = false
		return false
	}
	p.unmarkIdle(taker)
	p.grantJob(taker, best)
	p.requeueWorker(taker)
	return true
}

// mayTakeExtraSlot reports whether a job has passed its limits, and is not about to start anyway.
func (j *job) mayTakeExtraSlot() bool {
	if j.place == reserved {
		return !j.worker.enqueued || j.worker.freeSlots() < j.slotsOn(j.worker)
	}
	return j.place == waiting || j.place == awaitingSlots
}

// workersWithExtraSlots returns the workers that have free extra slots. The one that has gone longest
// without an interactive job comes first, which spreads the workspaces.
func (p *Pool) workersWithExtraSlots() (free []*worker) {
	for _, w := range p.workers {
		if w.isActive() && w.freeExtraSlots() > 0 {
			free = append(free, w)
		}
	}
	slices.SortFunc(free, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(a.lastInteractive, b.lastInteractive), strings.Compare(a.name, b.name))
	})
	return free
}

// findExtraSlot returns the worker whose extra slots should run a job, or nil. free lists the
// workers with free extra slots. The job waits briefly for the worker with its workspace, but never
// for a worker with its cache.
func (p *Pool) findExtraSlot(j *job, free []*worker) (first *worker) {
	if p.history.Costs(j.client, j.hint).IsWorkspace {
		home := p.findWorkspace(j.hint, j.class, p.lost[j.id])
		switch {
		case p.findExpectedWorker(j.client, j.hint, j.class, p.lost[j.id], home) != nil: // its worker is about to reconnect
			return nil
		case home == nil: // no suitable worker has the workspace, so any will do
		case home.hasExtraSlotsFor(j.class):
			return home
		case p.now < j.queuedAt+extraSlotWaitLimit:
			return nil
		}
	}
	for _, w := range free {
		if !w.hasExtraSlotsFor(j.class) || !j.class.fitsWorker(w) {
			continue
		}
		if j.hint != "" && p.history.Has(j.hint, w.name) {
			return w
		}
		first = cmp.Or(first, w)
	}
	return first
}

// preferInteractive returns an interactive job from the backlog that outranks own, the next job in
// the worker's own queue. If there is none, it returns own, which may be nil.
func (p *Pool) preferInteractive(w *worker, own *job) *job {
	if own == nil || len(p.interactive) == 0 {
		return own
	}
	best := own
	for _, c := range w.fits { // the order does not matter
		if !c.interactive || c.slotsOn(w) > w.freeSlots() {
			continue
		}
		if j := higherPriorityJob(c.prioritized, own); j != nil && priorityLess(j, best) {
			best = j
		}
	}
	tradePlaces(best, own)
	return best
}
