package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
)

// maxAvoided limits how many workers a job avoids, and how many lost workers are remembered for it.
// The most recent ones are kept.
const maxAvoided = 3

// A job avoids workers that failed it, could not run it, or had to give it up, as long as any
// other suitable worker takes jobs. The other worker may be busy for a long time. A worker that
// was lost with the job may take it again after it has reconnected, but only if the job would
// otherwise wait: it may well be lost again.

// avoidedWorkers returns the workers that a waiting job avoids, sorted.
func avoidedWorkers(j *fsm.Job) []string { return earlierWorkers(j, false) }

// lostWorkers returns the workers that were lost while they ran a waiting job, sorted.
func lostWorkers(j *fsm.Job) []string { return earlierWorkers(j, true) }

func earlierWorkers(j *fsm.Job, lost bool) (names []string) {
	for i := len(j.Attempts) - 1; i >= 0 && len(names) < maxAvoided; i-- {
		a := &j.Attempts[i]
		kind := a.Outcome.GetKind()
		gone := kind == pb.OutcomeKind_OUTCOME_WORKER_LOST || kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED
		onlyNeedsSlot := kind == pb.OutcomeKind_OUTCOME_EVICTED && a.Outcome.Message == jobkind.NeedsOwnSlot // the worker is sound
		hasMadeRoom := repeat.CauseOf(a.Outcome) == repeat.FullDisk
		if gone == lost && !onlyNeedsSlot && !hasMadeRoom && !slices.Contains(names, a.Worker) {
			names = append(names, a.Worker)
		}
	}
	slices.Sort(names)
	return names
}

// workerWithRoom returns the worker that has just made room on its disk for a waiting job, or "". The job
// prefers that worker, since the disk of another may be full of caches too.
func workerWithRoom(j *fsm.Job) string {
	if last := j.Last(); last != nil && repeat.CauseOf(last.Outcome) == repeat.FullDisk {
		return last.Worker
	}
	return ""
}

// wasLost reports whether a worker was lost while it ran the job.
func (p *Pool) wasLost(w *worker, j *job) bool { return slices.Contains(p.lost[j.id], w.name) }

// longestIdle returns the idle worker that has waited longest. It returns one of the job's last resorts
// only if there is no other.
func (p *Pool) longestIdle(idle *btree.BTreeG[*worker], j *job) *worker {
	return longestIdleBesides(idle, p.lastResorts(j.hint, p.lost[j.id]))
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
	return c.alternativeCount > 0 && slices.Contains(c.avoid, w.name)
}

// isAlternative reports whether a worker can stand in for the avoided ones: it takes jobs, is not held
// back, and could run the class's jobs.
func (c *class) isAlternative(w *worker) bool {
	return w.isActive() && !w.isHeldBack && !slices.Contains(c.avoid, w.name) && c.couldRun(w)
}

// updateAlternatives runs when a worker starts or stops taking jobs. A class avoids workers only while
// it has an alternative, so this may turn avoidance on or off.
func (p *Pool) updateAlternatives(w *worker) {
	for _, c := range p.avoiding {
		now := c.isAlternative(w)
		if was := c.alternatives[w.name]; was == now {
			continue
		}
		if now {
			c.alternatives[w.name] = true
		} else {
			delete(c.alternatives, w.name)
		}
		before := c.alternativeCount
		c.alternativeCount = len(c.alternatives)
		if (before == 0) != (c.alternativeCount == 0) {
			p.refitAvoidedWorkers(c)
		}
	}
}

// refitAvoidedWorkers updates which workers consider the class's jobs, after avoidance was turned on
// or off.
func (p *Pool) refitAvoidedWorkers(c *class) {
	for _, name := range c.avoid {
		if w, ok := p.workers[name]; ok && w.connected {
			p.refitToClass(w, c)
		}
	}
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

// addAvoidingClass registers a new class in p.avoiding if it has workers to avoid, or may get some.
func (p *Pool) addAvoidingClass(c *class) {
	if len(c.avoid) > 0 || c.client != "" {
		p.findAlternatives(c)
		p.avoiding = append(p.avoiding, c)
	}
}

// findAlternatives records the workers that can stand in for those that the class avoids, if any.
func (p *Pool) findAlternatives(c *class) {
	if len(c.avoid) == 0 && c.client == "" {
		return
	}
	c.alternatives = map[string]bool{}
	for _, w := range p.workers {
		if c.isAlternative(w) {
			c.alternatives[w.name] = true
		}
	}
	c.alternativeCount = len(c.alternatives)
}
