package plan

import (
	"fmt"
	"time"
)

// In a pool that learns and steals, a job waits for a busy worker while another is idle only as long
// as its cache was measured to save. Estimates decide whether it begins to wait. Since they may be
// wrong, it also gets a deadline, after which any idle worker takes it. While no worker is idle, a
// reservation wastes no slot, so the client's and the pool's estimates are good enough.

const (
	// unmeasuredWaitLimit is how long a job may wait for a cache of unknown worth, in ms.
	unmeasuredWaitLimit = 10_000
	// workspaceWaitLimit is how long a job waits for the worker that has its workspace, in ms.
	workspaceWaitLimit = 30_000
	// deadlineMargin is how long idle workers may take to notice a deadline, in ms: a search is due
	// after searchInterval, and begins at the next call of Advance.
	deadlineMargin = 2 * searchInterval
)

func (p Policy) limitsCacheWaits() bool { return p.Learn && p.Steal }

// patience returns how long a job is left to a busy worker with its cache while another is idle.
func (c Costs) patience() int64 {
	if c.IsWorkspace {
		return workspaceWaitLimit - deadlineMargin
	}
	if !c.Measured {
		return unmeasuredWaitLimit - deadlineMargin
	}
	return max(c.Uncached-c.Cached-deadlineMargin, 0)
}

// isWorthWaiting reports whether a reserved job that should start after wait leaves an idle worker unused.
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
	return p.cacheBuilds[cacheKey{w.name, hint}] == nil && p.history.Has(hint, w.name)
}

func deadlineLess(a, b *job) bool {
	if a.deadline != b.deadline {
		return a.deadline < b.deadline
	}
	return a.id < b.id
}

// setDeadline limits the wait of a job that was just reserved. If it was reserved before, for any
// worker, that time counts too.
func (p *Pool) setDeadline(j *job) {
	if !p.policy.limitsCacheWaits() {
		return
	}
	if j.reservedAt == 0 {
		j.reservedAt = max(p.now, j.queuedAt, 1)
	}
	j.deadline = j.reservedAt + p.history.Costs(j.client, j.hint).patience()
	j.class.deadlines.Set(j)
}

func (j *job) clearDeadline() {
	if j.deadline != 0 {
		j.class.deadlines.Delete(j)
		j.deadline = 0
	}
}

// resetDeadlines applies a new policy to the jobs that are already reserved.
func (p *Pool) resetDeadlines() {
	for _, c := range p.classes {
		for _, j := range c.reserved.Items() {
			j.clearDeadline()
			p.setDeadline(j)
		}
	}
}

func (p *Pool) isOverdue(j *job) bool { return j.deadline != 0 && j.deadline <= p.now }

// firstOverdue returns the job of a class whose deadline passed first, or nil.
func (p *Pool) firstOverdue(c *class) *job {
	if j := minItem(c.deadlines); j != nil && p.isOverdue(j) {
		return j
	}
	return nil
}

// searchOverdueJobs lets a worker that has just become idle steal overdue jobs, without waiting for
// the next search.
func (p *Pool) searchOverdueJobs(w *worker) {
	for _, c := range w.fits {
		if c.slots > w.idleFree || p.firstOverdue(c) == nil {
			continue
		}
		p.stealClasses = append(p.stealClasses, c)
		if minItem(c.reserved).urgent {
			p.urgentStealClasses = append(p.urgentStealClasses, c)
		}
	}
}

// explainPatience says how long a reserved job waits at most, and why that is worth it.
func (p *Pool) explainPatience(j *job) []string {
	if j.deadline == 0 {
		return nil
	}
	limit := "it waits for that worker only until another one has room for it"
	if !p.isOverdue(j) {
		limit = fmt.Sprintf("it waits at most %v more for that worker; then any worker with room takes it", formatMillis(j.deadline+deadlineMargin-p.now))
	}
	costs := p.history.Costs(j.client, j.hint)
	if costs.IsWorkspace {
		return []string{limit, "that worker has the job's workspace"}
	}
	if !costs.Measured {
		return []string{limit, fmt.Sprintf("what the cache saves has not been measured yet, so it is worth a wait of %v at most", formatMillis(unmeasuredWaitLimit))}
	}
	return []string{limit, fmt.Sprintf("the cache saves %v: builds with this hint took %v with it and %v without",
		formatMillis(costs.Uncached-costs.Cached), formatMillis(costs.Cached), formatMillis(costs.Uncached))}
}

func formatMillis(ms int64) string {
	return (time.Duration(ms) * time.Millisecond).Round(100 * time.Millisecond).String()
}
