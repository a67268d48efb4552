package plan

import (
	"cmp"
	"slices"
	"strings"
)

// A job that is reserved for the busy worker with its cache may wait while other workers are idle. One of
// those then steals the job: it runs the job instead. An idle worker that also has the cache needs no further
// reason. A worker without the cache does so only when waiting is no longer worthwhile. A job is overdue once
// its idleDeadline has passed, and any idle worker may then take it.

const (
	// searchInterval is how often idle workers look for jobs to steal, in ms. A search costs more
	// than an ordinary decision.
	searchInterval = 1000
	// maxStealCandidates is how many jobs of a class one search checks.
	maxStealCandidates = 32
)

// stealSearch is a search of idle workers for jobs that are reserved for busy ones.
type stealSearch struct {
	classes       []*class // classes that the search still has to scan
	urgentClasses []*class // the subset with urgent jobs, which is scanned first
	startedAt     int64
}

// addClass makes the search scan a class, which must have reserved jobs.
func (s *stealSearch) addClass(c *class) {
	s.classes = append(s.classes, c)
	if minItem(c.reserved).urgent {
		s.urgentClasses = append(s.urgentClasses, c)
	}
}

// addAll makes the search scan all classes that have both reserved jobs and idle workers.
func (s *stealSearch) addAll(classes map[string]*class) {
	for _, c := range classes {
		if c.reserved.Len() > 0 && c.idleReady.Len() > 0 {
			s.addClass(c)
		}
	}
	slices.SortFunc(s.classes, compareKeys)
	slices.SortFunc(s.urgentClasses, compareKeys)
}

func compareKeys(a, b *class) int { return strings.Compare(a.key, b.key) }

// addOverdue lets a worker that has just become idle steal overdue jobs, without waiting for the next
// search.
func (s *stealSearch) addOverdue(w *worker, now int64) {
	var overdue []*class
	for _, c := range w.fits {
		if c.slotsOn(w) <= w.idleFree && c.firstOverdue(now) != nil {
			overdue = append(overdue, c)
		}
	}
	slices.SortFunc(overdue, compareKeys) // w.fits has no fixed order
	for _, c := range overdue {
		s.addClass(c)
	}
}

func (s *stealSearch) stop() {
	s.classes = nil
	s.urgentClasses = nil
}

// stealJob gives an idle worker one job that would otherwise wait too long for a busy one.
func (p *Pool) stealJob() bool {
	for len(p.steal.classes) > 0 && p.canSteal() {
		look := p.nextStealCandidate
		classes := &p.steal.classes
		if len(p.steal.urgentClasses) > 0 {
			look = p.nextUrgentCandidate
			classes = &p.steal.urgentClasses
		}
		stealer, candidate := look((*classes)[0])
		if stealer == nil {
			*classes = (*classes)[1:]
			continue
		}
		p.unmarkIdle(stealer)
		p.grantJob(stealer, candidate)
		p.requeueWorker(stealer)
		return true
	}
	p.steal.stop()
	return false
}

// nextUrgentCandidate finds a job to steal, and an idle worker to take it, among a class's first
// urgent reserved jobs.
func (p *Pool) nextUrgentCandidate(c *class) (stealer *worker, candidate *job) {
	scanned := 0
	c.reserved.Scan(func(j *job) bool {
		if !j.urgent || scanned == maxStealCandidates {
			return false
		}
		scanned++
		stealer = p.findStealer(j.worker, j)
		candidate = j
		return stealer == nil
	})
	return stealer, candidate
}

// nextStealCandidate finds a job to steal, and an idle worker to take it, among a class's reserved
// jobs. It tries the most overdue job first. Then it scans backwards from the last job, since the
// last jobs would wait longest. The next search resumes where this scan stopped.
func (p *Pool) nextStealCandidate(c *class) (stealer *worker, candidate *job) {
	if j := c.firstOverdue(p.now); j != nil {
		stealer = p.findStealer(j.worker, j)
		if stealer != nil {
			return stealer, j
		}
	}
	scanned := 0
	look := func(j *job) bool {
		c.stealCursor = j
		scanned++
		stealer = p.findStealer(j.worker, j)
		candidate = j
		return stealer == nil && scanned < maxStealCandidates
	}
	if c.stealCursor != nil {
		c.reserved.Descend(c.stealCursor, look)
	}
	if stealer == nil && scanned < maxStealCandidates {
		c.reserved.Reverse(look)
	}
	return stealer, candidate
}

// findStealer returns an idle worker on which a job that is reserved for w would end sooner, or
// nil. It prefers a worker that also has the cache, and otherwise takes the worker that has been
// idle longest.
func (p *Pool) findStealer(w *worker, j *job) *worker {
	longest := p.longestIdle(j.class.idleReady, j)
	lost := p.lastResorts(j.hint, p.lost[j.id])
	if longest == nil {
		return nil
	}
	if p.wasLost(longest, j) { // no other worker is idle
		lost = nil
	}
	wait := w.expectedWait(j.slotsOn(w), w.workload-j.cost, p.now)
	if wait == 0 && !j.isOverdue(p.now) {
		return nil
	}
	if p.findBranchWorker(j) == w.name && p.isWorthWaiting(j, wait) { // other workers have only the shared caches
		return nil
	}
	names := p.history.Workers(j.hint, maxRecentWorkers)
	for _, name := range names {
		v, ok := p.workers[name]
		if !ok || !v.idle || v == w {
			continue
		}
		if v.idleFree >= j.slotsOn(v) && j.class.fitsWorker(v) && !slices.Contains(lost, name) {
			return v
		}
	}
	if v := p.idleWithCache(j.hint, names, j.class, lost); v != nil && v != w {
		return v
	}
	if longest == w || p.isWorthWaiting(j, wait) {
		return nil
	}
	return longest
}

// maxCacheWait returns how long a job waits for its cache before it is built without it: the time that
// the cache saves, plus a quarter, because an uncached build also keeps the slot from other jobs for
// longer.
func (c Costs) maxCacheWait() int64 { return (c.Uncached - c.Cached) * 5 / 4 }

// expectedWait estimates how long a job would wait for a worker, in ms: until enough builds there
// have ended, and the reserved work before the job is done. workload is the cost of that work.
func (w *worker) expectedWait(slots int, workload, now int64) int64 {
	if w.freeSlots() >= slots && workload == 0 {
		return 0
	}
	wait := workload / int64(w.slots)
	switch {
	case w.freeSlots() >= slots:
		return wait
	case slots > 1:
		until, _ := w.timeUntilFree(slots, func(l *lease) int64 { return l.remainingTime(now) })
		return wait + max(until, 1)
	case len(w.held) == 0:
		return wait + 1 // the worker has only grants in flight, whose durations are not known yet
	}
	return wait + w.timeToFirstEnd(now)
}

// timeToFirstEnd returns when the first of a worker's builds should end, in ms from now. The result is
// cached until Advance changes the time.
func (w *worker) timeToFirstEnd(now int64) int64 {
	if w.firstEndAsOf != now || now == 0 {
		first := slices.MinFunc(w.held, func(a, b *lease) int { return cmp.Compare(a.remainingTime(now), b.remainingTime(now)) })
		w.firstEnd = first.remainingTime(now)
		w.firstEndAsOf = now
	}
	return w.firstEnd
}

// remainingTime estimates how much longer a build will run. If it is overdue, or there is no estimate,
// it is assumed to run as long again as it already has.
func (l *lease) remainingTime(now int64) int64 {
	ran := max(now-l.started, 0)
	if ran < l.expectedTime {
		return l.expectedTime - ran
	}
	return ran
}
