package plan

import (
	"cmp"
)

// A job that is reserved for the busy worker with its cache waits for that worker only until a
// deadline. There are two deadlines, because waiting wastes a slot only while another worker is idle:
//
//   - From job.idleDeadline on, any idle worker takes the job. It is set in pools with both Learn and
//     Steal. Estimates decide whether the job begins to wait; the deadline is there in case they are wrong.
//   - At job.fullPoolDeadline the job returns to the backlog even if no worker is idle, and takes the
//     first free slot when its turn comes. hasCacheWaitLimit says which jobs have it.
//
// The limits, where "saving" is Costs.Uncached - Costs.Cached:
//
//	the job waits for       maxIdleWait          maxFullPoolWait       if urgent, at most
//	a workspace             workspaceWaitLimit   the same              the same
//	a measured cache        the saving           5/4 of the saving     urgentWaitLimit
//	an unmeasured cache     unmeasuredWaitLimit  5/4 of the estimated  urgentGuessLimit
//	                                             saving
//
// maxIdleWait is shorter than the table says by deadlineMargin. maxFullPoolWait is never shorter than
// maxIdleWait, except through the limits for urgent jobs.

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

// limitsCacheWaits reports whether reserved jobs get an idleDeadline.
func (p Policy) limitsCacheWaits() bool { return p.Learn && p.Steal }

// hasCacheWaitLimit reports whether a job's wait for its cache has a time limit. It has none in pools that
// are configured to decide as OCluster does: without stealing, or with OCluster's rule and fixed
// estimates. A wait for a workspace always has a limit, since OCluster has no workspaces.
func (p *Pool) hasCacheWaitLimit(j *job) bool {
	decidesAsOCluster := !p.policy.Steal || (!p.policy.Learn && !p.policy.ByLoad)
	return !decidesAsOCluster || p.history.Costs(j.client, j.hint).IsWorkspace
}

// maxIdleWait returns how long a job waits for a busy worker with its cache while another worker is
// idle, in ms.
func (c Costs) maxIdleWait() int64 {
	if c.IsWorkspace {
		return workspaceWaitLimit - deadlineMargin
	}
	if !c.Measured {
		return unmeasuredWaitLimit - deadlineMargin
	}
	return max(c.Uncached-c.Cached-deadlineMargin, 0)
}

// maxFullPoolWait returns how long a job waits for the worker with its cache while other workers
// start later jobs, in ms. It is longer than maxIdleWait, since this wait leaves no slot unused.
func (c Costs) maxFullPoolWait(isUrgent bool) int64 {
	if c.IsWorkspace {
		return c.maxIdleWait()
	}
	limit := max(c.maxCacheWait(), c.maxIdleWait())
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
		return p.now < j.idleDeadline
	}
	return wait <= costs.maxIdleWait() && p.now+wait < j.idleDeadline
}

// hasFinishedCache reports whether a worker has a hint's cache, and is not still making it.
func (p *Pool) hasFinishedCache(w *worker, hint string) bool {
	return p.pendingCaches.buildOn(w, hint) == nil && p.history.Has(hint, w.name)
}

func idleDeadlineLess(a, b *job) bool {
	if a.idleDeadline != b.idleDeadline {
		return a.idleDeadline < b.idleDeadline
	}
	return a.id < b.id
}

// setDeadlines limits both waits of a job that was just reserved. If the job was reserved before, for
// any worker, the time since then counts too.
func (p *Pool) setDeadlines(j *job) {
	if p.policy.limitsCacheWaits() {
		if j.reservedAt == 0 {
			j.reservedAt = max(p.now, j.queuedAt, 1)
		}
		j.idleDeadline = j.reservedAt + p.history.Costs(j.client, j.hint).maxIdleWait()
		j.class.idleDeadlines.Set(j)
	}
	if p.hasCacheWaitLimit(j) {
		p.setFullPoolDeadline(j)
		p.fullPoolDeadlines.Set(j)
	}
}

func (p *Pool) clearDeadlines(j *job) {
	p.fullPoolDeadlines.Delete(j)
	if j.idleDeadline != 0 {
		j.class.idleDeadlines.Delete(j)
		j.idleDeadline = 0
	}
}

func fullPoolDeadlineLess(a, b *job) bool {
	if a.fullPoolDeadline != b.fullPoolDeadline {
		return a.fullPoolDeadline < b.fullPoolDeadline
	}
	return a.id < b.id
}

// setFullPoolDeadline sets j.fullPoolDeadline, unless it is already set. The wait for a workspace counts from the
// submit, since that is when a person begins to wait. For an ordinary job, the wait begins again
// under a new leader, unlike its idleDeadline. Otherwise all jobs of a long backlog would give up on
// their caches after an election.
func (p *Pool) setFullPoolDeadline(j *job) {
	if j.fullPoolDeadline != 0 {
		return
	}
	costs := p.history.Costs(j.client, j.hint)
	start := max(p.now, j.queuedAt, 1) // at least 1, since a deadline of 0 means none
	switch {
	case costs.IsWorkspace:
		start = cmp.Or(j.queuedAt, start)
	case j.urgent:
		start = cmp.Or(j.reservedAt, start)
	}
	j.fullPoolDeadline = start + costs.maxFullPoolWait(j.urgent)
}

// mayWaitFor reports whether a job may be reserved for the worker with its cache. Once its wait has
// ended, that worker must be able to start it at once.
func (p *Pool) mayWaitFor(w *worker, j *job) bool {
	if !p.hasCacheWaitLimit(j) || (w.idle && w.idleFree >= j.slotsOn(w)) {
		return true
	}
	p.setFullPoolDeadline(j)
	return p.now < j.fullPoolDeadline
}

// endCacheWaits plans those jobs again whose fullPoolDeadline has passed.
func (p *Pool) endCacheWaits() {
	var due []*job
	p.fullPoolDeadlines.Scan(func(j *job) bool {
		if j.fullPoolDeadline > p.now {
			return false
		}
		due = append(due, j)
		return true
	})
	for _, j := range due {
		if j.hasSlotReservation() {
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
			p.clearDeadlines(j)
			p.setDeadlines(j)
		}
	}
}

// isOverdue reports whether any idle worker may take a reserved job.
func (j *job) isOverdue(now int64) bool { return j.idleDeadline != 0 && j.idleDeadline <= now }

// firstOverdue returns the job of a class whose idleDeadline passed first, or nil.
func (c *class) firstOverdue(now int64) *job {
	if j := minItem(c.idleDeadlines); j != nil && j.isOverdue(now) {
		return j
	}
	return nil
}
