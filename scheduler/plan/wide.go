package plan

import (
	"cmp"
	"slices"
	"strings"
)

// A job that needs more slots than any worker has free is passed over at first: smaller jobs
// behind it start. Once it has been at the head for Policy.WideAfter, a worker gathers slots
// for it. This is the worker that has its cache if the job is reserved, otherwise the worker
// that should have the slots soonest. There, jobs before the wide job still go first. Later
// jobs may fill in if they should end before the worker's other builds have left enough slots.
// Builds that fill in do not extend that time, so wrong estimates cannot delay the job for
// ever.

func passedLonger(a, b *job) bool {
	if a.passed != b.passed {
		return a.passed < b.passed
	}
	return a.id < b.id
}

// mayGather reports whether a worker should gather slots for a job at the head that needs more
// than are free. The first call starts the time for which smaller jobs may pass it.
func (p *Pool) mayGather(j *job) bool {
	if j.passed == 0 && p.policy.WideAfter > 0 {
		j.passed = p.now
		if j.place == waiting {
			p.wide.Set(j)
		}
	}
	return p.now-j.passed >= p.policy.WideAfter
}

// gatherForWide makes workers gather slots for the jobs that have been passed over for long
// enough. It runs at most once a second and looks at the workers once for each class, so that
// many such jobs delay no event.
func (p *Pool) gatherForWide() {
	if p.paused || p.wide.Len() == 0 || p.now-first(p.wide).passed < p.policy.WideAfter || p.now-p.gathered < searchEvery {
		return
	}
	p.gathered = p.now
	var due []*job
	p.wide.Scan(func(j *job) bool {
		if p.now-j.passed < p.policy.WideAfter {
			return false
		}
		due = append(due, j)
		return true
	})
	soonest := map[*class][]*worker{}
	for _, j := range due {
		workers, looked := soonest[j.class]
		if !looked {
			workers = p.couldGather(j.class)
		}
		for len(workers) > 0 && workers[0].claim != nil { // it now gathers for another class
			workers = workers[1:]
		}
		if len(workers) > 0 && j.place == waiting {
			w := workers[0]
			workers = workers[1:]
			p.claim(w, j)
			p.stir(w)
			p.run()
		}
		soonest[j.class] = workers
	}
}

// couldGather returns the workers that could gather slots for a class's jobs, the one that
// should have them soonest first.
func (p *Pool) couldGather(c *class) []*worker {
	var workers []*worker
	waits := map[*worker]int64{}
	for _, w := range p.workers {
		if w.active() && w.claim == nil && c.fits(w) {
			workers = append(workers, w)
			waits[w], _ = p.gathering(w, c.slots, p.left)
		}
	}
	slices.SortFunc(workers, func(a, b *worker) int {
		return cmp.Or(cmp.Compare(waits[a], waits[b]), strings.Compare(a.name, b.name))
	})
	return workers
}

// claim makes a worker gather free slots for j. A job in the worker's own queue stays there.
func (p *Pool) claim(w *worker, j *job) {
	p.rouse(w)
	if j.place != reserved {
		p.unlink(j)
		j.place, j.worker = claiming, w
		j.class.claiming.Set(j)
	}
	w.claim = j
	p.gatherers.Set(w)
}

// disclaim ends a claim.
func (p *Pool) disclaim(w *worker) {
	w.claim = nil
	p.gatherers.Delete(w)
}

// gathering returns how long it should take until a worker has so many free slots, without
// builds that fill in. known is false if that depends on grants in flight.
func (p *Pool) gathering(w *worker, slots int, left func(*lease) int64) (wait int64, known bool) {
	free := w.free() + w.filling
	held := make([]*lease, 0, len(w.held))
	for _, l := range w.held {
		if w.claim != nil && l.fillsFor == w.claim.id {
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

// meanwhile returns the next job of a worker that gathers slots: a job that goes before the
// wide one, the wide job itself if it can start, or one that fills in.
func (p *Pool) meanwhile(w *worker) *job {
	sooner := func(j *job) bool { return j.slots() <= w.free() && before(j, w.claim) }
	own, j := firstOf(w.reserved, sooner), p.favoured(w, p.firstFor(w, sooner))
	switch {
	case own != nil && (j == nil || before(own, j)):
		return own
	case j != nil:
		return j
	case w.claim.slots() > w.free():
		if j := p.filler(w); j != nil {
			return j
		}
	}
	return w.claim
}

// filler returns the first job that should end before a gathering worker has its slots.
func (p *Pool) filler(w *worker) (best *job) {
	spare := p.spare(w)
	if spare == 0 {
		return nil
	}
	ends := func(j *job) bool { return j.slots() <= w.free() && p.takes(w, j) <= spare }
	best = firstOf(w.reserved, ends)
	for _, c := range w.fits {
		if c.slots > w.free() {
			continue
		}
		if j := firstOf(c.waiting, ends); j != nil && (best == nil || before(j, best)) {
			best = j
		}
	}
	return best
}

// spare returns for how long a gathering worker may run something else; 0: not at all. If a
// build takes longer than expected, that is a fourth of its time so far, which limits the
// further delay of the wide job.
func (p *Pool) spare(w *worker) int64 {
	wait, known := p.gathering(w, w.claim.slots(), func(l *lease) int64 {
		left := p.left(l)
		if p.now-l.started < l.takes {
			return left
		}
		return left / 4
	})
	if !known || p.policy.WideAfter == 0 {
		return 0
	}
	return wait
}

// takes returns how long a job should run on a worker.
func (p *Pool) takes(w *worker, j *job) int64 {
	costs := p.book.Costs(j.client, j.hint)
	if j.hint != "" && p.book.Has(j.hint, w.name) {
		return costs.Cached
	}
	return costs.Uncached
}

// offer lets a worker that gathers slots look at a new job of the backlog. Of the first few
// such workers, it asks the one that gathers for the last job. The others look when time
// passes.
func (p *Pool) offer(j *job) {
	var taker *worker
	looked := 0
	p.gatherers.Scan(func(w *worker) bool {
		if w.free() >= j.slots() && j.class.fits(w) && (taker == nil || before(taker.claim, w.claim)) &&
			(before(j, w.claim) || p.takes(w, j) <= p.spare(w)) {
			taker = w
		}
		looked++
		return looked < deep
	})
	if taker != nil {
		p.stir(taker)
	}
}
