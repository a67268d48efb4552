package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/proto/jobkind"
)

// This file chooses the worker for which a job with a cache hint is reserved. A reserved job leaves the
// backlog, and waits in that worker's own queue. Without stealing, the choice is OCluster's: the worker with
// the cache that has the least reserved work. With stealing, it is the worker with the cache on which the job
// should start soonest. preferredWorker has the cases and their limits on the wait.

const (
	// maxRecentWorkers is how many workers with a cache hint are considered when stealing is on.
	maxRecentWorkers = 32
	// maxLoadScan is how many of the least loaded workers are considered when stealing is off and more
	// than maxRecentWorkers have the hint.
	maxLoadScan = 1000
)

// reserveIfCached reserves a job for a worker that has its cache, or keeps the job for such a worker
// that is about to return. It reports whether it did.
func (p *Pool) reserveIfCached(j *job) bool {
	w, cost := p.preferredWorker(j.client, j.hint, j.class, p.lost[j.id])
	if roomy, ok := p.workers[j.roomOn]; ok && roomy.isActive() && j.class.fitsWorker(roomy) {
		w = roomy
		cost = p.history.Costs(j.client, j.hint).Uncached
	} else if own := p.preferBranchWorker(j); own != nil {
		w = own
	} else if p.keepForExpectedWorker(j, w) {
		return true
	}
	if w == nil || !p.mayWaitFor(w, j) {
		return false
	}
	p.unlinkJob(j)
	p.reserveJob(w, j, cost)
	p.setDeadlines(j)
	return true
}

// preferredWorker returns the worker with the job's cache on which the job would wait least, and
// the job's estimated time there. It returns nil if the wait would be longer than a build without
// the cache. It leaves out workers that were lost while they ran the job, and workers on which jobs
// with this hint keep failing.
func (p *Pool) preferredWorker(client, hint string, c *class, lost []string) (best *worker, cost int64) {
	if hint == "" {
		return nil, 0
	}
	lost = p.lastResorts(hint, lost)
	costs := p.history.Costs(client, hint)
	if costs.IsWorkspace && (p.policy.limitsCacheWaits() || p.isWorkspaceHeldBack(hint, c, lost)) {
		return p.findWorkspace(hint, c, lost), costs.Cached
	}
	if p.policy.limitsCacheWaits() && c.idleReady.Len() > 0 {
		return p.soonestWithCache(hint, c, lost, costs.maxIdleWait(), costs.Measured), costs.Cached
	}
	if p.policy.Steal {
		return p.soonestWithCache(hint, c, lost, costs.maxCacheWait(), true), costs.Cached
	}
	return p.leastLoadedWithCache(hint, c, lost, costs.Uncached), costs.Cached
}

// findWorkspace returns the worker on which a workspace was last used, even if that worker is busy
// or held back. It skips a full worker that runs another job of the same workspace, because that
// job may be a shell that stays open.
func (p *Pool) findWorkspace(hint string, c *class, lost []string) *worker {
	for _, name := range p.history.Workers(hint, maxRecentWorkers) {
		w, ok := p.workers[name]
		isSuitable := ok && w.isActive() && c.couldRun(w)
		if !isSuitable || c.avoidsByName(w) || slices.Contains(lost, name) {
			continue
		}
		if w.freeSlots() >= c.slotsOn(w) || w.hasExtraSlotsFor(c) || !slices.ContainsFunc(w.held, func(l *lease) bool { return l.hint == hint }) {
			return w
		}
	}
	return nil
}

// isWorkspaceHeldBack reports whether a hint stands for a workspace on a worker that is held back.
// Such a worker does not take jobs from the backlog, so the job must be reserved for it.
func (p *Pool) isWorkspaceHeldBack(hint string, c *class, lost []string) bool {
	if len(p.heldBack) == 0 || !jobkind.IsWorkspaceHint(hint) {
		return false
	}
	home := p.findWorkspace(hint, c, lost)
	return home != nil && home.isHeldBack
}

// soonestWithCache returns the worker with the cache on which a job would wait least, provided that
// the wait does not exceed maxWait. It considers only idle workers and those that used the hint most
// recently, so that a hint known to a thousand workers costs no more than other hints. A cache that
// is still being built counts only if unfinished is true.
func (p *Pool) soonestWithCache(hint string, c *class, lost []string, maxWait int64, unfinished bool) (best *worker) {
	least := int64(0)
	warming := p.pendingCaches.warming[hint]
	having := p.history.Workers(hint, maxRecentWorkers)
	warming = warming[max(len(warming)-maxRecentWorkers, 0):]
	for _, names := range [][]string{warming, having} {
		for _, name := range names {
			w, ok := p.workers[name]
			isSuitable := ok && w.isActive() && c.fitsWorker(w)
			if !isSuitable || slices.Contains(lost, name) {
				continue
			}
			wait := w.expectedWait(c.slotsOn(w), w.workload, p.now)
			isSoonest := wait <= maxWait && (best == nil || wait < least)
			if isSoonest && (unfinished || p.hasFinishedCache(w, hint)) {
				best = w
				least = wait
			}
		}
	}
	if best == nil || least > 0 {
		if w := p.idleWithCache(hint, having, c, lost); w != nil {
			best = w
		}
	}
	return best
}

// idleWithCache returns an idle worker that has the cache and enough free slots, or nil. named
// lists the hint's workers that the caller has already considered. idleWithCache searches only if
// that list may be incomplete, and only among the workers that have been idle longest.
func (p *Pool) idleWithCache(hint string, named []string, c *class, lost []string) (idle *worker) {
	if len(named) < maxRecentWorkers {
		return nil
	}
	scanned := 0
	c.idleReady.Scan(func(w *worker) bool {
		if p.history.Has(hint, w.name) && !slices.Contains(lost, w.name) {
			idle = w
		}
		scanned++
		return idle == nil && scanned < maxRecentWorkers
	})
	return idle
}

// leastLoadedWithCache returns the worker with the cache that has the least reserved work, provided
// that this work does not exceed maxWait. This is how OCluster chooses. If more than maxRecentWorkers
// have the hint, it also scans all workers in order of load.
func (p *Pool) leastLoadedWithCache(hint string, c *class, lost []string, maxWait int64) (best *worker) {
	consider := func(w *worker) {
		hasRoom := w != nil && w.isActive() && w.workload <= maxWait
		if !hasRoom || !c.fitsWorker(w) || slices.Contains(lost, w.name) {
			return
		}
		if best == nil || loadLess(w, best) {
			best = w
		}
	}
	warming := p.pendingCaches.warming[hint]
	having := p.history.Workers(hint, maxRecentWorkers+1)
	for _, names := range [][]string{warming[max(len(warming)-maxLoadScan, 0):], having} {
		for _, name := range names {
			consider(p.workers[name])
		}
	}
	if len(having) <= maxRecentWorkers {
		return best
	}
	scanned := 0
	p.workersByLoad().Scan(func(w *worker) bool {
		if (best != nil && !loadLess(w, best)) || scanned == maxLoadScan {
			return false
		}
		if p.history.Has(hint, w.name) {
			consider(w)
		}
		scanned++
		return true
	})
	return best
}

// loadLess is OCluster's order of preference among workers: least reserved work first, then the
// name that sorts last.
func loadLess(a, b *worker) bool {
	if a.workload != b.workload {
		return a.workload < b.workload
	}
	return a.name > b.name
}

// workersByLoad returns all workers, ordered by loadLess. The tree is kept after the first call.
func (p *Pool) workersByLoad() *btree.BTreeG[*worker] {
	if p.loads == nil {
		p.loads = newTree(loadLess)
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
