package plan

import (
	"cmp"
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/proto/jobkind"
)

// A worker with --hand-back kills its jobs when it is told to stop, and that ends an at-most-once job
// for good. So such a job avoids these workers, but not for so long that it never runs.

// defaultHandBackAvoidance is how long a job without a wait limit avoids them, in ms.
const defaultHandBackAvoidance = 15 * 60_000

// handBackAvoidance returns how long a job with this wait limit avoids workers with --hand-back, in ms.
func handBackAvoidance(waitLimit int64) int64 {
	if waitLimit == 0 {
		return defaultHandBackAvoidance
	}
	return waitLimit / 2
}

func (j *job) handBackAvoidanceEnd() int64 { return j.queuedAt + handBackAvoidance(j.waitLimit) }

func handBackAvoidanceLess(a, b *job) bool {
	return cmp.Or(cmp.Compare(a.handBackAvoidanceEnd(), b.handBackAvoidanceEnd()), cmp.Compare(a.id, b.id)) < 0
}

// shouldAvoidHandBack reports whether a job avoids workers with --hand-back now. Such a worker is still
// better than one that has already failed the job.
func (p *Pool) shouldAvoidHandBack(j Job) bool {
	queuedAt := cmp.Or(p.fromClusterTime(j.QueuedAt), p.now) // a job that is being submitted has no time yet
	return j.Need.Features.Has(jobkind.AtMostOnce) && len(j.Need.Avoid) == 0 && p.now < queuedAt+handBackAvoidance(j.WaitLimit)
}

// endHandBackAvoidance plans the jobs again whose avoidance is over.
func (p *Pool) endHandBackAvoidance() {
	first, ok := p.avoidingHandBack.Min()
	if !ok || p.now < first.handBackAvoidanceEnd() || !p.hasHandBackWorker() {
		return
	}
	p.Batch(func() {
		for _, j := range p.avoidingHandBack.Items() {
			if p.now < j.handBackAvoidanceEnd() {
				return
			}
			if j.place != granted {
				again := p.originalJob(j)
				p.Remove(j.id)
				p.Queue(*again)
			}
		}
	})
}

// findIdleSteadyWorker returns the longest idle worker without --hand-back for an at-most-once job, or nil. A job
// whose avoidance has ended while it waited for its key thus takes no needless risk.
func findIdleSteadyWorker(idle *btree.BTreeG[*worker], j *job, lastResorts []string) (steady *worker) {
	if !j.class.features.Has(jobkind.AtMostOnce) {
		return nil
	}
	idle.Scan(func(w *worker) bool {
		if !w.handsBack && !slices.Contains(lastResorts, w.name) {
			steady = w
		}
		return steady == nil
	})
	return steady
}

func (p *Pool) hasHandBackWorker() bool {
	for _, w := range p.workers { // the order does not matter
		if w.handsBack {
			return true
		}
	}
	return false
}
