package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// maxAvoided limits how many workers a job avoids, and how many lost workers are remembered for
// it. The latest ones count.
const maxAvoided = 3

// A job avoids workers that failed it, could not run it, or had to give it up, as long as any
// other suitable worker takes jobs. The other worker may be busy for a long time. A worker that
// was lost with the job may take it again after it has reconnected, but only if the job would
// otherwise wait: it may well be lost again.

// avoided returns the workers that a waiting job avoids, sorted.
func avoided(j *fsm.Job) []string { return triedOn(j, false) }

// lostWith returns the workers that were lost while they ran a waiting job, sorted.
func lostWith(j *fsm.Job) []string { return triedOn(j, true) }

func triedOn(j *fsm.Job, lost bool) (names []string) {
	for i := len(j.Attempts) - 1; i >= 0 && len(names) < maxAvoided; i-- {
		a := &j.Attempts[i]
		kind := a.Outcome.GetKind()
		gone := kind == pb.OutcomeKind_OUTCOME_WORKER_LOST || kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED
		if gone == lost && !slices.Contains(names, a.Worker) {
			names = append(names, a.Worker)
		}
	}
	slices.Sort(names)
	return names
}

// wasLost reports whether a worker was lost while it ran the job.
func (p *Pool) wasLost(w *worker, j *job) bool { return slices.Contains(p.lost[j.id], w.name) }

// longestIdle returns the idle worker that has waited longest. It returns a worker that was
// lost with the job only if there is no other.
func (p *Pool) longestIdle(idle *btree.BTreeG[*worker], j *job) (longest *worker) {
	if len(p.lost[j.id]) == 0 {
		return first(idle)
	}
	idle.Scan(func(w *worker) bool {
		if longest == nil || !p.wasLost(w, j) {
			longest = w
		}
		return p.wasLost(longest, j)
	})
	return longest
}

// avoids reports whether the class's jobs should not run on the worker.
func (c *class) avoids(w *worker) bool {
	return c.others > 0 && slices.Contains(c.avoid, w.name)
}

// counts reports whether a worker can replace those that the class avoids: it takes jobs and
// could run the class's jobs.
func (c *class) counts(w *worker) bool {
	return w.active() && !slices.Contains(c.avoid, w.name) && c.couldRun(w)
}

// review runs when a worker starts or stops taking jobs. Classes that avoid workers may then
// need them again, or no longer.
func (p *Pool) review(w *worker) {
	for _, c := range p.shy {
		now := c.counts(w)
		if was := c.counted[w.name]; was == now {
			continue
		}
		if now {
			c.counted[w.name] = true
		} else {
			delete(c.counted, w.name)
		}
		before := c.others
		c.others = len(c.counted)
		if (before == 0) != (c.others == 0) {
			p.refit(c)
		}
	}
}

// refit updates which workers look at the class's jobs, after it started or stopped avoiding
// workers.
func (p *Pool) refit(c *class) {
	for _, name := range c.avoid {
		w, ok := p.workers[name]
		if !ok || !w.connected {
			continue
		}
		p.rouse(w)
		w.fits = slices.DeleteFunc(w.fits, func(o *class) bool { return o == c })
		if c.fits(w) {
			w.fits = append(w.fits, c)
		}
		p.stir(w)
	}
}

// shun adds a new class to those that avoid workers, if it does.
func (p *Pool) shun(c *class) {
	if len(c.avoid) == 0 {
		return
	}
	c.counted = map[string]bool{}
	for _, w := range p.workers {
		if c.counts(w) {
			c.counted[w.name] = true
		}
	}
	c.others = len(c.counted)
	p.shy = append(p.shy, c)
}
