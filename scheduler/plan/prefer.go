package plan

import (
	"slices"

	"github.com/tidwall/btree"
)

const (
	// latest is how many workers with a cache hint are considered with stealing.
	latest = 32
	// lightest is how many workers are considered without stealing, if more than latest have
	// the hint: those with the least reserved work.
	lightest = 1000
)

// prefer reserves a job for the worker that has its cache, if there is one.
func (p *Pool) prefer(j *job) bool {
	w, cost := p.preferred(j.client, j.hint, j.class, p.lost[j.id])
	if w == nil {
		return false
	}
	p.unlink(j)
	p.reserve(w, j, cost)
	return true
}

// preferred returns the worker with the cache where the job would wait least, and what the job
// costs there. It returns nil if the wait would be longer than a build without the cache. It
// leaves out workers that were lost with the job.
func (p *Pool) preferred(client, hint string, c *class, lost []string) (best *worker, cost int64) {
	if hint == "" {
		return nil, 0
	}
	costs := p.book.Costs(client, hint)
	if p.policy.Steal {
		return p.soonestWith(hint, c, lost, costs.cacheWait()), costs.Cached
	}
	return p.lightestWith(hint, c, lost, costs.Uncached), costs.Cached
}

// soonestWith returns the worker with the cache where a job would wait least, but at most so
// long. It only considers idle workers and the latest ones, so that a hint known to a thousand
// workers costs no more than others.
func (p *Pool) soonestWith(hint string, c *class, lost []string, most int64) (best *worker) {
	least := int64(0)
	warming, having := p.warming[hint], p.book.Workers(hint, latest)
	warming = warming[max(len(warming)-latest, 0):]
	for _, names := range [][]string{warming, having} {
		for _, name := range names {
			w, ok := p.workers[name]
			if !ok || !w.active() || !c.fits(w) || slices.Contains(lost, name) {
				continue
			}
			if wait := p.delay(w, c.slots, w.workload); wait <= most && (best == nil || wait < least) {
				best, least = w, wait
			}
		}
	}
	if best == nil || least > 0 {
		if w := p.idleWith(hint, having, c, lost); w != nil {
			best = w
		}
	}
	return best
}

// idleWith returns an idle worker that has the cache and enough slots, if more workers have the
// hint than named lists. It only considers those that have waited longest.
func (p *Pool) idleWith(hint string, named []string, c *class, lost []string) (idle *worker) {
	if len(named) < latest {
		return nil
	}
	looked := 0
	c.able.Scan(func(w *worker) bool {
		if p.book.Has(hint, w.name) && !slices.Contains(lost, w.name) {
			idle = w
		}
		looked++
		return idle == nil && looked < latest
	})
	return idle
}

// lightestWith returns the worker with the cache that has the least reserved work, but at most
// so much. This is OCluster's choice. If too many workers have the hint, it goes through the
// workers in order of preference instead.
func (p *Pool) lightestWith(hint string, c *class, lost []string, most int64) (best *worker) {
	consider := func(w *worker) {
		if w != nil && w.active() && w.workload <= most && c.fits(w) && !slices.Contains(lost, w.name) && (best == nil || lighter(w, best)) {
			best = w
		}
	}
	warming, having := p.warming[hint], p.book.Workers(hint, latest+1)
	for _, names := range [][]string{warming[max(len(warming)-lightest, 0):], having} {
		for _, name := range names {
			consider(p.workers[name])
		}
	}
	if len(having) <= latest {
		return best
	}
	looked := 0
	p.byLoad().Scan(func(w *worker) bool {
		if best != nil && !lighter(w, best) || looked == lightest {
			return false
		}
		if p.book.Has(hint, w.name) {
			consider(w)
		}
		looked++
		return true
	})
	return best
}

// lighter is OCluster's order of preference: least reserved work first, then the last name.
func lighter(a, b *worker) bool {
	if a.workload != b.workload {
		return a.workload < b.workload
	}
	return a.name > b.name
}

// byLoad returns all workers in that order. The tree is kept after the first call.
func (p *Pool) byLoad() *btree.BTreeG[*worker] {
	if p.loads == nil {
		p.loads = newTree(lighter)
		for _, w := range p.workers {
			p.loads.Set(w)
		}
	}
	return p.loads
}

// addLoad changes how much work is reserved for a worker.
func (p *Pool) addLoad(w *worker, by int64) {
	if p.loads == nil {
		w.workload += by
		return
	}
	p.loads.Delete(w)
	w.workload += by
	p.loads.Set(w)
}
