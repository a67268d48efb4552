package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
)

// maxAvoided limits how many workers a job avoids, and how many workers are remembered as having
// been lost while they ran the job. The most recent ones are kept.
const maxAvoided = 3

// A job avoids the workers that failed it, could not run it, or had to give it up, as long as any
// other suitable worker takes jobs. That holds even if the other worker is busy for a long time. A
// worker that was lost while it ran the job may well be lost again. After it has reconnected, it
// gets the job only if the job would otherwise wait. So does a worker that the job has left while it
// waited for a server: see move.go.

// avoidedWorkers returns the workers that a waiting job avoids, sorted.
func avoidedWorkers(j *fsm.Job) []string { return earlierWorkers(j.Attempts, false) }

// lostWorkers returns the workers that were lost during earlier attempts of a waiting job, sorted.
func lostWorkers(j *fsm.Job) []string { return earlierWorkers(j.Attempts, true) }

// earlierWorkers returns the sorted workers of a job's latest attempts, up to maxAvoided. With lost, it
// returns those that were lost or revoked, or that the job has moved from. Without lost, it returns the
// others. An attempt that only needed a slot of its own, or more disk space, does not count.
func earlierWorkers(attempts []fsm.Attempt, lost bool) (names []string) {
	for i := len(attempts) - 1; i >= 0 && len(names) < maxAvoided; i-- {
		a := &attempts[i]
		kind := a.Outcome.GetKind()
		gone := kind == pb.OutcomeKind_OUTCOME_WORKER_LOST || kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED || hasMoved(a)
		// An eviction only to give the job a slot of its own says nothing against the worker.
		onlyNeedsSlot := kind == pb.OutcomeKind_OUTCOME_EVICTED && a.Outcome.Message == jobkind.NeedsOwnSlot
		hasMadeRoom := repeat.CauseOf(a.Outcome) == repeat.FullDisk
		isExcused := onlyNeedsSlot || hasMadeRoom
		if gone == lost && !isExcused && !slices.Contains(names, a.Worker) {
			names = append(names, a.Worker)
		}
	}
	slices.Sort(names)
	return names
}

// workerWithRoom returns the worker on which a job's last attempt ended with a full disk, or "".
// That worker has since freed space for the job. The job prefers it, since another worker's disk
// may be full of caches too.
func workerWithRoom(j *fsm.Job) string {
	if last := j.Last(); last != nil && repeat.CauseOf(last.Outcome) == repeat.FullDisk {
		return last.Worker
	}
	return ""
}

// wasLost reports whether a worker was lost while it ran the job.
func (p *Pool) wasLost(w *worker, j *job) bool { return slices.Contains(p.lost[j.id], w.name) }

// longestIdle returns the worker that has been idle longest. It returns one of the workers that the
// job uses only as a last resort (see lastResorts) only if no other worker is idle.
func (p *Pool) longestIdle(idle *btree.BTreeG[*worker], j *job) *worker {
	lastResorts := p.lastResorts(j.hint, p.lost[j.id])
	if steady := findIdleSteadyWorker(idle, j, lastResorts); steady != nil {
		return steady
	}
	longest := longestIdleBesides(idle, lastResorts)
	if longest != nil && longest.name == j.movedFrom { // all idle workers are last resorts
		return longestIdleBesides(idle, []string{j.movedFrom})
	}
	return longest
}

func longestIdleBesides(idle *btree.BTreeG[*worker], lastResorts []string) (longest *worker) {
	if len(lastResorts) == 0 {
		return minItem(idle)
	}
	idle.Scan(func(w *worker) bool {
		isLastResort := slices.Contains(lastResorts, w.name)
		if longest == nil || !isLastResort {
			longest = w
		}
		return isLastResort
	})
	return longest
}

// avoidsWorker reports whether the class's jobs should not run on the worker.
func (c *class) avoidsWorker(w *worker) bool {
	return w.isHeldBackFrom(c) || c.avoidsByName(w)
}

// avoidsByName is like avoidsWorker, but ignores whether the worker is held back.
func (c *class) avoidsByName(w *worker) bool {
	awaitsAccess := len(c.unready) > 0 && slices.Contains(c.lackedAccess, w.name)
	return (len(c.alternatives) > 0 || awaitsAccess) && c.wouldAvoid(w)
}

// wouldAvoid reports whether the class's jobs avoid a worker if they have an alternative.
func (c *class) wouldAvoid(w *worker) bool {
	return slices.Contains(c.avoid, w.name) || (w.handsBack && c.avoidsHandBack)
}

// mayAvoidWorkers reports whether the class avoids workers now, or may do so later.
func (c *class) mayAvoidWorkers() bool {
	return len(c.avoid) > 0 || c.client != "" || c.avoidsHandBack
}

// isAlternative reports whether a worker can run the class's jobs instead of the workers that the
// class avoids. It must be active, suitable and not held back.
func (c *class) isAlternative(w *worker) bool { return w.isActive() && c.suitsAsAlternative(w) }

// suitsAsAlternative is like isAlternative, but ignores whether the worker is active.
func (c *class) suitsAsAlternative(w *worker) bool {
	return !w.isHeldBack && !c.wouldAvoid(w) && c.couldRun(w)
}

// updateAlternatives is called when a worker starts or stops taking jobs. A class avoids workers
// only while another worker can run its jobs, so this may turn a class's avoidance on or off.
func (p *Pool) updateAlternatives(w *worker) {
	for _, c := range p.avoiding {
		haveActiveChanged := setMember(c.alternatives, w.name, c.isAlternative(w))
		haveUnreadyChanged := setMember(c.unready, w.name, c.isUnreadyAlternative(w))
		if haveActiveChanged || haveUnreadyChanged {
			p.refitAvoidedWorkers(c)
		}
	}
}

// setMember adds a name to a set or removes it. It reports whether the set has become empty, or is no longer empty.
func setMember(set map[string]bool, name string, isMember bool) bool {
	wasEmpty := len(set) == 0
	if isMember {
		set[name] = true
	} else {
		delete(set, name)
	}
	return wasEmpty != (len(set) == 0)
}

// refitAvoidedWorkers updates which workers consider the class's jobs, after avoidance was turned on
// or off.
func (p *Pool) refitAvoidedWorkers(c *class) {
	for _, name := range p.listAvoidable(c) {
		if w, ok := p.workers[name]; ok && w.connected {
			p.refitToClass(w, c)
		}
	}
}

// listAvoidable returns the sorted names of the workers that the class would avoid.
func (p *Pool) listAvoidable(c *class) []string {
	if !c.avoidsHandBack {
		return c.avoid
	}
	names := slices.Clone(c.avoid)
	for name, w := range p.workers {
		if w.handsBack {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// refitToClass updates whether a worker considers the class's jobs.
func (p *Pool) refitToClass(w *worker, c *class) {
	p.unmarkIdle(w)
	w.fits = slices.DeleteFunc(w.fits, func(o *class) bool { return o == c })
	if c.fitsWorker(w) {
		w.fits = append(w.fits, c)
	}
	p.requeueWorker(w)
}

// addAvoidingClass registers a new class in p.avoiding if it may avoid workers.
func (p *Pool) addAvoidingClass(c *class) {
	if c.mayAvoidWorkers() {
		p.findAlternatives(c)
		p.avoiding = append(p.avoiding, c)
	}
}

// findAlternatives records which workers can run the class's jobs instead of the workers that it
// avoids.
func (p *Pool) findAlternatives(c *class) {
	if !c.mayAvoidWorkers() {
		return
	}
	c.alternatives = map[string]bool{}
	c.unready = map[string]bool{}
	for _, w := range p.workers {
		if c.isAlternative(w) {
			c.alternatives[w.name] = true
		}
		if c.isUnreadyAlternative(w) {
			c.unready[w.name] = true
		}
	}
}
