package plan

import (
	"fmt"
	"math"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// Priorities order the jobs of one client, and take nothing from others. When it is a client's
// turn in the backlog, its waiting job with the highest priority starts instead. The two jobs
// trade their fair start times, here at once, and in the state when the grant is applied.

// raisedLess orders jobs with a priority by client, then the highest priority first.
func raisedLess(a, b *job) bool {
	if a.client != b.client {
		return a.client < b.client
	}
	return goesFirst(a, b)
}

// favourite returns the first job of a tree that goes before j: from the same client, as
// urgent, and with a higher priority.
func favourite(raised *btree.BTreeG[*job], j *job) *job {
	return favouriteOf(raised, j, func(*job) bool { return true })
}

// favouriteOf returns the first such job that is wanted. It looks at a few only.
func favouriteOf(raised *btree.BTreeG[*job], j *job, wanted func(*job) bool) (best *job) {
	looked := 0
	head := &job{client: j.client, urgent: j.urgent, priority: math.MaxUint32, fairStart: math.MinInt64}
	raised.Ascend(head, func(o *job) bool {
		if o.client != j.client || o.urgent != j.urgent || o.priority <= j.priority {
			return false
		}
		if wanted(o) {
			best = o
		}
		looked++
		return best == nil && looked < deep
	})
	return best
}

// whatIsAhead says what is before a waiting job. ahead is the number of jobs before it in the
// backlog, which priorities may trade among a client's jobs.
func (p *Pool) whatIsAhead(j *job, ahead int) string {
	switch p.firstOf(j) {
	case nil:
		return jobCount(ahead) + " ahead"
	case j:
		if ahead > 0 {
			return "at most " + jobCount(ahead) + " ahead"
		}
		return "no jobs ahead"
	}
	return fmt.Sprintf("other jobs of client %s go first because of their priority", j.client)
}

// firstOf returns the job that goes first among those of j's client that are as urgent as j, if
// any of them that can run has a priority.
func (p *Pool) firstOf(j *job) (best *job) {
	if p.raised == 0 {
		return nil
	}
	ordinary := &job{client: j.client, urgent: j.urgent}
	for _, c := range p.classes { // the order does not matter
		o := favourite(c.raised, ordinary)
		if o != nil && (best == nil || goesFirst(o, best)) && p.chances(c).none == "" {
			best = o
		}
	}
	return best
}

// favoured returns the job that a worker takes when it is j's turn.
func (p *Pool) favoured(w *worker, j *job) *job {
	if j == nil || p.raised == 0 || j.place != waiting {
		return j
	}
	best := j
	for _, c := range w.fits { // the order does not matter
		if c.slots > max(w.free(), j.slots()) {
			continue
		}
		if o := favourite(c.raised, j); o != nil && (best == j || goesFirst(o, best)) {
			best = o
		}
	}
	p.trade(best, j)
	return best
}

// trade exchanges the places of two jobs, until the state does the same or the grant fails. A
// job is in one trade at a time: if j already traded, best trades with the job that owns the
// place in the state.
func (p *Pool) trade(best, j *job) {
	if best == j || !before(j, best) {
		return
	}
	if other := j.inPlaceOf(); other != nil && other.place != granted {
		j = other
	}
	p.untrade(best)
	p.untrade(j)
	p.swap(best, j)
}

// swap is trade for two jobs that are in their own places.
func (p *Pool) swap(best, j *job) {
	if !before(j, best) {
		return
	}
	best.traded, j.traded = j, best
	p.rekey(j, best.told)
	p.rekey(best, j.told)
}

// untrade returns a job, and the one that it traded with, to their own places.
func (p *Pool) untrade(j *job) {
	other := j.traded
	if other == nil {
		return
	}
	j.traded, other.traded = nil, nil
	p.rekey(other, other.told)
	p.rekey(j, j.told)
}

// Move changes a job's fair start time in the state. If the job has traded places, its partner
// gets the new time.
func (p *Pool) Move(id fsm.JobID, fairStart int64) {
	j, ok := p.jobs[id]
	if !ok || j.told == fairStart {
		return
	}
	best, other := j, j.traded
	if other != nil && j.inPlaceOf() == nil {
		best, other = other, j
	}
	p.untrade(j)
	j.told = fairStart
	p.rekey(j, fairStart)
	if other != nil {
		p.swap(best, other)
	}
	p.run()
}

// rekey changes a job's fair start time, and with it the job's position in trees.
func (p *Pool) rekey(j *job, fairStart int64) {
	trees := []*btree.BTreeG[*job]{}
	for _, l := range j.lanes {
		if l != nil {
			trees = append(trees, l.open, l.shut)
		}
	}
	switch j.place {
	case waiting:
		trees = append(trees, j.class.waiting, j.class.raised)
	case claiming:
		trees = append(trees, j.class.claiming)
	case reserved:
		trees = append(trees, j.worker.reserved, j.worker.raised, j.class.reserved)
	}
	var in []*btree.BTreeG[*job]
	for _, t := range trees {
		if _, ok := t.Delete(j); ok {
			in = append(in, t)
		}
	}
	j.fairStart = fairStart
	for _, t := range in {
		t.Set(j)
	}
}
