package plan

import (
	"cmp"
)

// In a pool with both Learn and Steal, a job waits for the busy worker with its cache, while
// another worker is idle, only as long as the cache was measured to save. Estimates decide whether
// the job begins to wait. Since they may be wrong, the job also gets a deadline, after which any
// idle worker takes it.
//
// While no worker is idle, waiting wastes no slot, so the client's and the pool's estimates are
// good enough. That wait is limited too: at its end the job returns to the backlog, and takes the
// first free slot when its turn comes.

const (
	// unmeasuredWaitLimit is how long a job may wait for a cache whose saving has not been
	// measured, in ms.
	unmeasuredWaitLimit = 10_000
	// workspaceWaitLimit is how long a job waits for the worker that has its workspace, in ms.
	workspaceWaitLimit = 30_000
	// urgentGuessLimit is how long an urgent job waits on a full pool for a cache whose saving has
	// not been measured, in ms.
	urgentGuessLimit = 120_000
	// urgentWaitLimit is the longest that an urgent job waits for a cache, however much the cache
	// saves, in ms.
	urgentWaitLimit = 240_000
	// deadlineMargin is how long idle workers may take to notice a deadline, in ms: a search is due
	// after searchInterval, and begins at the next call of Advance.
	deadlineMargin = 2 * searchInterval
)

func (p Policy) limitsCacheWaits() bool { return p.Learn && p.Steal }

// hasCacheWaitLimit reports whether a job's wait for its cache has a time limit. It has none in pools that
// are configured to decide as OCluster does: without stealing, or with OCluster's rule and fixed
// estimates. A wait for a workspace always has a limit, since OCluster has no workspaces.
func (p *Pool) hasCacheWaitLimit(j *job) bool {
	hasOwnRules := p.policy.Steal && (p.policy.Learn || p.policy.ByLoad)
	return hasOwnRules || p.history.Costs(j.client, j.hint).IsWorkspace
}

// patience returns how long a job waits for a busy worker with its cache while another worker is
// idle, in ms.
func (c Costs) patience() int64 {
	if c.IsWorkspace {
		return workspaceWaitLimit - deadlineMargin
	}
	if !c.Measured {
		return unmeasuredWaitLimit - deadlineMargin
	}
	return max(c.Uncached-c.Cached-deadlineMargin, 0)
}

// fullPoolPatience returns how long a job waits for the worker with its cache while other workers
// start later jobs, in ms. It is longer than patience, since this wait leaves no slot unused.
func (c Costs) fullPoolPatience(isUrgent bool) int64 {
	if c.IsWorkspace {
		return c.patience()
	}
	limit := max(c.maxCacheWait(), c.patience())
	switch {
	case !isUrgent:
		return limit
	case !c.Measured:
		return min(limit, urgentGuessLimit)
	}
	return min(limit, urgentWaitLimit)
}

// isWorthWaiting reports whether a reserved job should keep waiting for its worker although another
// worker is idle. wait is the expected time until it starts on its own worker.
func (p *Pool) isWorthWaiting(j *job, wait int64) bool {
	costs := p.history.Costs(j.client, j.hint)
	if !p.policy.limitsCacheWaits() {
		return wait <= costs.maxCacheWait()
	}
	if costs.IsWorkspace {
		return p.now < j.deadline
	}
	return wait <= costs.patience() && p.now+wait < j.deadline
}

// hasFinishedCache reports whether a worker has a hint's cache, and is not still making it.
func (p *Pool) hasFinishedCache(w *worker, hint string) bool {
	return p.pendingCaches.buildOn(w, hint) == nil && p.history.Has(hint, w.name)
}

func deadlineLess(a, b *job) bool {
	if a.deadline != b.deadline {
		return a.deadline < b.deadline
	}
	return a.id < b.id
}

// setDeadline limits the wait of a job that was just reserved. If the job was reserved before, for
// any worker, the time since then counts too.
func (p *Pool) setDeadline(j *job) {
	if p.policy.limitsCacheWaits() {
		if j.reservedAt == 0 {
			j.reservedAt = max(p.now, j.queuedAt, 1)
		}
		j.deadline = j.reservedAt + p.history.Costs(j.client, j.hint).patience()
		j.class.deadlines.Set(j)
	}
	if p.hasCacheWaitLimit(j) {
		p.beginCacheWait(j)
		p.cacheWaits.Set(j)
	}
}

func (p *Pool) clearDeadline(j *job) {
	p.cacheWaits.Delete(j)
	if j.deadline != 0 {
		j.class.deadlines.Delete(j)
		j.deadline = 0
	}
}

func waitEndLess(a, b *job) bool {
	if a.waitEnd != b.waitEnd {
		return a.waitEnd < b.waitEnd
	}
	return a.id < b.id
}

// beginCacheWait sets j.waitEnd, unless it is already set. The wait for a workspace counts from the
// submit, since that is when a person begins to wait. For an ordinary job, the wait begins again
// under a new leader, unlike its deadline. Otherwise all jobs of a long backlog would give up on
// their caches after an election.
func (p *Pool) beginCacheWait(j *job) {
	if j.waitEnd != 0 {
		return
	}
	costs, start := p.history.Costs(j.client, j.hint), max(p.now, j.queuedAt, 1)
	switch {
	case costs.IsWorkspace:
		start = cmp.Or(j.queuedAt, start)
	case j.urgent:
		start = cmp.Or(j.reservedAt, start)
	}
	j.waitEnd = start + costs.fullPoolPatience(j.urgent)
}

// mayWaitFor reports whether a job may be reserved for the worker with its cache. Once its wait has
// ended, that worker must be able to start it at once.
func (p *Pool) mayWaitFor(w *worker, j *job) bool {
	if !p.hasCacheWaitLimit(j) || (w.idle && w.idleFree >= j.slotsOn(w)) {
		return true
	}
	p.beginCacheWait(j)
	return p.now < j.waitEnd
}

// endCacheWaits plans those jobs again whose wait for a cache has ended.
func (p *Pool) endCacheWaits() {
	var due []*job
	p.cacheWaits.Scan(func(j *job) bool {
		if j.waitEnd > p.now {
			return false
		}
		due = append(due, j)
		return true
	})
	for _, j := range due {
		if j.isClaimed() {
			p.requeueWorker(j.worker)
		}
	}
	p.sortByTurn(due)
	p.replanJobs(due)
}

// resetDeadlines applies a new policy to the jobs that are already reserved.
func (p *Pool) resetDeadlines() {
	for _, c := range p.classes {
		for _, j := range c.reserved.Items() {
			p.clearDeadline(j)
			p.setDeadline(j)
		}
	}
}

func (j *job) isOverdue(now int64) bool { return j.deadline != 0 && j.deadline <= now }

// firstOverdue returns the job of a class whose deadline passed first, or nil.
func (c *class) firstOverdue(now int64) *job {
	if j := minItem(c.deadlines); j != nil && j.isOverdue(now) {
		return j
	}
	return nil
}
