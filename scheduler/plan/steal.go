package plan

import (
	"cmp"
	"slices"
	"strings"
)

const (
	// searchEvery is how often idle workers look for jobs to steal, in ms. A search costs more
	// than an ordinary decision.
	searchEvery = 1000
	// prizes is how many jobs of a class a search looks at.
	prizes = 32
)

// search makes idle workers look for jobs that are reserved for busy ones.
func (p *Pool) search() {
	p.searched, p.searching, p.urgent = p.now, p.searching[:0], nil
	if !p.canSteal() {
		return
	}
	for _, c := range p.classes {
		if c.reserved.Len() > 0 && c.able.Len() > 0 {
			p.searching = append(p.searching, c)
		}
	}
	slices.SortFunc(p.searching, func(a, b *class) int { return strings.Compare(a.key, b.key) })
	for _, c := range p.searching {
		if first(c.reserved).urgent {
			p.urgent = append(p.urgent, c)
		}
	}
}

// steal gives an idle worker one job that would otherwise wait too long for a busy one.
func (p *Pool) steal() bool {
	for len(p.searching) > 0 && p.canSteal() {
		look, classes := p.prize, &p.searching
		if len(p.urgent) > 0 {
			look, classes = p.urgentPrize, &p.urgent
		}
		thief, prize := look((*classes)[0])
		if thief == nil {
			*classes = (*classes)[1:]
			continue
		}
		p.rouse(thief)
		p.grant(thief, prize)
		p.stir(thief)
		return true
	}
	p.searching, p.urgent = nil, nil
	return false
}

// urgentPrize looks at a class's first urgent jobs.
func (p *Pool) urgentPrize(c *class) (thief *worker, prize *job) {
	looked := 0
	c.reserved.Scan(func(j *job) bool {
		if !j.urgent || looked == prizes {
			return false
		}
		looked++
		thief, prize = p.thief(j.worker, j), j
		return thief == nil
	})
	return thief, prize
}

// prize looks at some reserved jobs of a class. It begins with the last ones of the backlog,
// which wait longest, and continues from there at the next search.
func (p *Pool) prize(c *class) (thief *worker, prize *job) {
	looked := 0
	look := func(j *job) bool {
		c.looked = j
		looked++
		thief, prize = p.thief(j.worker, j), j
		return thief == nil && looked < prizes
	}
	if c.looked != nil {
		c.reserved.Descend(c.looked, look)
	}
	if thief == nil && looked < prizes {
		c.reserved.Reverse(look)
	}
	return thief, prize
}

// thief returns an idle worker on which a job reserved for w would end sooner: one that has the
// cache too, or the one that has waited longest.
func (p *Pool) thief(w *worker, j *job) *worker {
	longest, lost := p.longestIdle(j.class.able, j), p.lost[j.id]
	if longest == nil {
		return nil
	}
	if p.wasLost(longest, j) { // no other worker is idle
		lost = nil
	}
	wait := p.delay(w, j.slots(), w.workload-j.cost)
	if wait == 0 {
		return nil
	}
	names := p.book.Workers(j.hint, latest)
	for _, name := range names {
		if v, ok := p.workers[name]; ok && v.idle && v != w && v.idleFree >= j.slots() && j.class.fits(v) && !slices.Contains(lost, name) {
			return v
		}
	}
	if v := p.idleWith(j.hint, names, j.class, lost); v != nil && v != w {
		return v
	}
	if longest == w || wait <= p.book.Costs(j.client, j.hint).cacheWait() {
		return nil
	}
	return longest
}

// cacheWait returns how long a job waits for its cache before it is built without. That is the
// time that the cache saves and a fourth more, because building without it takes the slot from
// other jobs for longer.
func (c Costs) cacheWait() int64 { return (c.Uncached - c.Cached) * 5 / 4 }

// delay returns how long a job should have to wait for a worker: until enough builds there have
// ended, and the work reserved before it is done.
func (p *Pool) delay(w *worker, slots int, workload int64) int64 {
	if w.free() >= slots && workload == 0 {
		return 0
	}
	wait := workload / int64(w.slots)
	switch {
	case w.free() >= slots:
		return wait
	case slots > 1:
		until, _ := p.gathering(w, slots, p.left)
		return wait + max(until, 1)
	case len(w.held) == 0:
		return wait + 1 // nothing is known yet of grants in flight
	}
	return wait + p.soonest(w)
}

// soonest returns when the first of a worker's builds should end, in ms from now. It computes
// that once for each time that Advance gives.
func (p *Pool) soonest(w *worker) int64 {
	if w.asOf != p.now || p.now == 0 {
		first := slices.MinFunc(w.held, func(a, b *lease) int { return cmp.Compare(p.left(a), p.left(b)) })
		w.soonest, w.asOf = p.left(first), p.now
	}
	return w.soonest
}

// left returns how long a build should continue. If it has taken longer than expected, or
// nothing is known of it, it may take as long again.
func (p *Pool) left(l *lease) int64 {
	ran := max(p.now-l.started, 0)
	if ran < l.takes {
		return l.takes - ran
	}
	return ran
}
