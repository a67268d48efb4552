package plan

import "github.com/tidwall/btree"

// run lets workers that were stirred look for work, in turn, until none has a reason to.
func (p *Pool) run() {
	if p.paused {
		return
	}
	for len(p.asking) > 0 || p.steal() {
		if len(p.asking) == 0 {
			continue
		}
		w := p.asking[0]
		p.asking = p.asking[1:]
		w.asking = false
		p.ask(w)
	}
	p.asking = p.asking[:0]
}

// ask gives a worker all the jobs that it can take.
func (p *Pool) ask(w *worker) {
	p.rouse(w)
	for w.active() && w.free() > 0 {
		j := p.next(w)
		switch {
		case j == nil:
			p.wait(w)
			return
		case j.slots() <= w.free():
			p.grant(w, j)
		case w.claim == j:
			p.rouse(w)
			return // it gathers slots for the job
		default:
			p.claim(w, j)
		}
	}
}

// next returns the job that a worker runs next, or gathers slots for: the first of its own
// queue, otherwise the head of the backlog, unless that job prefers another worker. A worker
// that was lost with the job takes it, since no other worker is idle.
func (p *Pool) next(w *worker) *job {
	for {
		j := p.candidate(w)
		if j == nil || j.place != waiting || p.wasLost(w, j) || !p.prefer(j) {
			return j
		}
	}
}

func (p *Pool) candidate(w *worker) *job {
	if w.claim != nil {
		return p.meanwhile(w)
	}
	own := p.ownFirst(w)
	if own != nil && (own.urgent || !p.policy.Steal) {
		return own
	}
	j := p.head(w)
	switch {
	case own != nil && (j == nil || !j.urgent):
		return own
	case j == nil: // only parked jobs are left
		return firstOf(w.reserved, func(j *job) bool { return j.slots() <= w.free() })
	}
	return j
}

// head returns the first job of the backlog that fits the worker. If that job needs more slots
// than are free, and smaller jobs may go first, it returns the first job with enough slots.
func (p *Pool) head(w *worker) *job {
	best := p.firstFor(w, func(*job) bool { return true })
	if best != nil && best.place == waiting && best.slots() > w.free() && !p.mayGather(best) {
		best = p.firstFor(w, func(j *job) bool { return j.slots() <= w.free() })
	}
	return p.favoured(w, best)
}

// firstFor returns the first wanted job among the heads of the worker's classes. A job that
// another worker gathers slots for counts only if it could start here at once.
func (p *Pool) firstFor(w *worker, wanted func(*job) bool) (best *job) {
	for _, c := range w.fits {
		if j := first(c.waiting); j != nil && (best == nil || before(j, best)) && wanted(j) {
			best = j
		}
		if c.slots > w.free() {
			continue
		}
		if j := first(c.claiming); j != nil && (best == nil || before(j, best)) && wanted(j) {
			best = j
		}
	}
	return best
}

// ownFirst returns the first job of the worker's own queue that is not parked. Like head, it
// may pass over a job that needs too many slots. A job of the same client with a higher priority
// goes first, if it could start as well.
func (p *Pool) ownFirst(w *worker) *job {
	own := first(w.reserved)
	if own != nil && (p.parked(w, own) || own.slots() > w.free() && !p.mayGather(own)) {
		own = firstOf(w.reserved, func(j *job) bool { return j.slots() <= w.free() && !p.parked(w, j) })
	}
	if own == nil || w.raised.Len() == 0 {
		return own
	}
	most := max(w.free(), own.slots())
	if best := favouriteOf(w.raised, own, func(j *job) bool { return j.slots() <= most && !p.parked(w, j) }); best != nil {
		p.trade(best, own)
		return best
	}
	return own
}

// deep is how many jobs of a queue are searched for one that may go before its head.
const deep = 32

// firstOf returns the first wanted job of a queue, if it is among the first few.
func firstOf(jobs *btree.BTreeG[*job], wanted func(*job) bool) (found *job) {
	looked := 0
	jobs.Scan(func(j *job) bool {
		if wanted(j) {
			found = j
		}
		looked++
		return found == nil && looked < deep
	})
	return found
}

// arrive gives a new job to an idle worker, or adds it to the backlog, where a worker that
// gathers slots may take it.
func (p *Pool) arrive(j *job) {
	c := j.class
	able, partial := p.longestIdle(c.able, j), p.longestIdle(c.partial, j)
	switch {
	case able == nil && partial == nil:
		p.stay(j)
		p.offer(j)
	case able != nil && p.wasLost(able, j): // no other worker is idle
		p.reserve(able, j, p.book.Costs(j.client, j.hint).Uncached)
	case p.prefer(j):
	case able != nil:
		p.reserve(able, j, p.book.Costs(j.client, j.hint).Uncached)
	case p.mayGather(j):
		p.claim(partial, j)
	default:
		p.stay(j)
		p.offer(j)
	}
}

func (p *Pool) reserve(w *worker, j *job, cost int64) {
	j.place, j.worker, j.cost = reserved, w, cost
	w.reserved.Set(j)
	if j.priority > 0 {
		w.raised.Set(j)
	}
	j.class.reserved.Set(j)
	p.addLoad(w, cost)
	p.reserved++
	p.stir(w)
}
