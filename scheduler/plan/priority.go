package plan

import (
	"math"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// Priorities order the jobs of one client, and never delay other clients. Under OCluster's rule,
// when it is the turn of one of a client's jobs, the client's waiting job with the highest rank
// starts instead. The two jobs trade their fair start times: in the planner at once, and in the
// state when the grant is applied. The state knows nothing of blocksOthers, so if a job goes first
// only for that reason, the other job keeps its position in the state.

// clientPriorityLess orders jobs with a priority by client, then the highest priority first.
func clientPriorityLess(a, b *job) bool {
	if a.client != b.client {
		return a.client < b.client
	}
	return priorityLess(a, b)
}

// higherPriorityJob returns the first job of a tree that has the same client and urgency as j, and a
// higher priority.
func higherPriorityJob(raised *btree.BTreeG[*job], j *job) *job {
	return higherPriorityMatching(raised, j, func(*job) bool { return true })
}

// higherPriorityMatching is like higherPriorityJob, with a filter. It checks at most maxScanDepth
// jobs.
func higherPriorityMatching(raised *btree.BTreeG[*job], j *job, wanted func(*job) bool) (best *job) {
	scanned := 0
	head := &job{client: j.client, urgent: j.urgent, rank: math.MaxUint32, fairStart: math.MinInt64}
	raised.Ascend(head, func(o *job) bool {
		if o.client != j.client || o.urgent != j.urgent || o.rank <= j.rank {
			return false
		}
		if wanted(o) {
			best = o
		}
		scanned++
		return best == nil && scanned < maxScanDepth
	})
	return best
}

// applyPriority returns the job that a worker takes when it is j's turn: the highest-ranked waiting
// job of j's client that the worker can run. That job trades places with j.
func (p *Pool) applyPriority(w *worker, j *job) *job {
	if j == nil || p.prioritized == 0 || j.place != waiting {
		return j
	}
	best := j
	for _, c := range w.fits { // the order does not matter
		o := higherPriorityJob(c.prioritized, j)
		switch {
		case o == nil:
		case c.slotsOn(w) > max(w.freeSlots(), j.slotsOn(w)):
			if c.interactive {
				// Start the interactive job's wait for reserved slots now. Otherwise its turn would
				// come only after all other jobs of its client.
				p.mayReserveSlots(o)
			}
		case best == j || priorityLess(o, best):
			best = o
		}
	}
	tradePlaces(best, j)
	return best
}

// tradePlaces swaps the queue positions of two jobs, until the state does the same or the grant
// fails. A job takes part in one trade at a time. If j has already traded, best trades with the job
// that has the position in the state.
func tradePlaces(best, j *job) {
	if best == j || !backlogLess(j, best) {
		return
	}
	if other := j.inPlaceOf(); other != nil && other.place != granted {
		j = other
	}
	best.undoTrade()
	j.undoTrade()
	swapPlaces(best, j)
}

// swapPlaces is tradePlaces for two jobs that are not part of any trade.
func swapPlaces(best, j *job) {
	if !backlogLess(j, best) {
		return
	}
	best.tradedWith, j.tradedWith = j, best
	j.setFairStart(best.stateFairStart)
	best.setFairStart(j.stateFairStart)
}

// undoTrade returns a job, and the one that it traded with, to their own places.
func (j *job) undoTrade() {
	other := j.tradedWith
	if other == nil {
		return
	}
	j.tradedWith = nil
	other.tradedWith = nil
	other.setFairStart(other.stateFairStart)
	j.setFairStart(j.stateFairStart)
}

// Move records that a job's fair start time has changed in the state. If the job has traded places,
// the other job of the trade gets the new time.
func (p *Pool) Move(id fsm.JobID, fairStart int64) {
	j, ok := p.jobs[id]
	if !ok || j.stateFairStart == fairStart {
		return
	}
	best := j
	other := j.tradedWith
	if other != nil && j.inPlaceOf() == nil {
		best = other
		other = j
	}
	j.undoTrade()
	j.stateFairStart = fairStart
	j.setFairStart(p.rule.placeOf(fairStart))
	if other != nil {
		swapPlaces(best, other)
	}
	p.matchWorkers()
}

// setFairStart changes a job's fair start time, and with it the job's position in trees.
func (j *job) setFairStart(fairStart int64) {
	if j.fairStart == fairStart {
		return
	}
	trees := []*btree.BTreeG[*job]{}
	for _, q := range j.admissionQueues {
		if q != nil {
			trees = append(trees, q.admitted, q.blocked)
		}
	}
	switch j.place {
	case waiting:
		j.class.waiting.remove(j)
		trees = append(trees, j.class.prioritized)
	case awaitingSlots:
		trees = append(trees, j.class.awaitingSlots)
	case reserved:
		trees = append(trees, j.worker.reserved, j.worker.prioritized, j.class.reserved)
	}
	var in []*btree.BTreeG[*job]
	for _, t := range trees {
		if _, ok := t.Delete(j); ok {
			in = append(in, t)
		}
	}
	j.fairStart = fairStart
	for _, t := range in {
		t.Set(j)
	}
	if j.place == waiting {
		j.class.waiting.add(j)
	}
}
