package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/proto/jobkind"
)

// This file chooses the worker that a job should wait for, because that worker has something that the job
// needs. The job is then reserved: it leaves the backlog, which all workers share, and waits in that
// worker's own queue. reserveForPreferredWorker takes the first of these that applies:
//
//   - the worker that has just freed disk space for the job;
//   - the worker that has the caches of the job's branch;
//   - after an election, a worker that is expected to reconnect;
//   - a worker that has the job's workspace or cache, which preferredWorker chooses.
//
// A worker has a job's cache if it has built a job with the same cache hint. A workspace is a directory
// that stays on a worker between a user's commands; it has a hint of its own. A class is a set of jobs with
// the same requirements. All times, costs and workloads are in ms.

const (
	// maxRecentWorkers is how many workers with a cache hint are considered when stealing is on.
	maxRecentWorkers = 32
	// maxLoadScan is how many of the least loaded workers are considered when stealing is off and more
	// than maxRecentWorkers have the hint.
	maxLoadScan = 1000
)

// reserveForPreferredWorker reserves a job for the worker that it should wait for, or keeps the job for such a worker
// that is about to reconnect. It reports whether it did. If not, any worker may take the job.
func (p *Pool) reserveForPreferredWorker(j *job) bool {
	w, cost := p.preferredWorker(j.client, j.hint, j.class, p.lost[j.id])
	if roomy, ok := p.workers[j.roomOn]; ok && roomy.isActive() && j.class.fitsWorker(roomy) {
		// The job's last attempt has filled this worker's disk, and the worker has since freed space for
		// it. Other disks may be just as full. The cache may be gone, so assume an uncached build.
		w = roomy
		cost = p.history.Costs(j.client, j.hint).Uncached
	} else if own := p.preferBranchWorker(j); own != nil {
		// All branches of a project have the same hint, but only this worker has this branch's caches.
		w = own
	} else if p.keepForExpectedWorker(j, w) {
		return true
	}

	// A job that has used up its time to wait for a cache is reserved only if it can start at once.
	if w == nil || !p.mayWaitFor(w, j) {
		return false
	}
	p.unlinkJob(j)
	p.reserveJob(w, j, cost)
	p.setDeadlines(j)
	return true
}

// preferredWorker returns the worker with the job's workspace or cache that the job should wait for, or nil
// if none is worth the wait. cost is the job's estimated time there. lost names the workers that were lost
// while they ran the job.
//
// The limit on the wait depends on the pool's policy. With Steal, idle workers may take reserved jobs.
// limitsCacheWaits means that the pool also measures its builds.
func (p *Pool) preferredWorker(client, hint string, c *class, lost []string) (best *worker, cost int64) {
	if hint == "" {
		return nil, 0
	}
	lost = p.lastResorts(hint, lost) // from here on, also the workers on which this hint keeps failing
	costs := p.history.Costs(client, hint)

	// A workspace has no useful estimates, so the job goes where the workspace was last used.
	if costs.IsWorkspace && (p.policy.limitsCacheWaits() || p.isWorkspaceHeldBack(hint, c, lost)) {
		return p.findWorkspace(hint, c, lost), costs.Cached
	}

	// Another worker could start the job now, so waiting wastes a slot, and has the shorter limit. The job
	// waits for a cache that is still being built only if the cache's saving was measured.
	if p.policy.limitsCacheWaits() && c.idleReady.Len() > 0 {
		return p.soonestWithCache(hint, c, lost, costs.maxIdleWait(), costs.Measured), costs.Cached
	}

	// No suitable worker is idle, or the pool does not measure its builds. The job may wait a little longer
	// than the time that the cache saves.
	if p.policy.Steal {
		return p.soonestWithCache(hint, c, lost, costs.maxCacheWait(), true), costs.Cached
	}

	// Without stealing, the pool decides as OCluster does, the scheduler that weir replaces.
	return p.leastLoadedWithCache(hint, c, lost, costs.Uncached), costs.Cached
}

// findWorkspace returns the suitable worker on which a workspace was last used, or nil. That worker may be
// busy, or held back: kept from other jobs because too many have failed there.
func (p *Pool) findWorkspace(hint string, c *class, lost []string) *worker {
	for _, name := range p.history.Workers(hint, maxRecentWorkers) {
		w, ok := p.workers[name]
		// couldRun checks only the job's requirements, whereas fitsWorker would also reject a worker that
		// is held back. avoidsByName still rejects the workers that the job avoids for other reasons.
		isSuitable := ok && w.isActive() && c.couldRun(w)
		if !isSuitable || c.avoidsByName(w) || slices.Contains(lost, name) {
			continue
		}

		// The job can start now, in ordinary slots or in those for interactive jobs, or it can wait. It
		// does not wait if one of the worker's leases (w.held) is a job of the same workspace, because that
		// job may be a shell that stays open.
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
//
// There are two lists of candidates. warming has the workers that are just being granted a job with the
// hint, and having those that the history lists.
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

	// None of the recent workers can start the job at once. An idle worker may have an older cache.
	if best == nil || least > 0 {
		if w := p.idleWithCache(hint, having, c, lost); w != nil {
			best = w
		}
	}
	return best
}

// idleWithCache returns an idle worker that has the cache and enough free slots, or nil. named is the
// caller's list having: the hint's latest workers. idleWithCache searches only if that list may be
// incomplete, and only among the workers that have been idle longest.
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
