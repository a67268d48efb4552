package plan

import (
	"slices"
)

func (j *modelJob) rank() int {
	if j.isPromoted {
		return 2*int(j.Priority) + 1
	}
	return 2 * int(j.Priority)
}

// clientOrder is the order among the jobs of one client.
func clientOrder(a, b *modelJob) int {
	if a.Urgent == b.Urgent && a.rank() != b.rank() {
		return b.rank() - a.rank()
	}
	return jobOrder(a, b)
}

// higherPriorityJob returns the matching job that goes before j although it is later in the backlog,
// or j if there is none.
func (m *model) higherPriorityJob(j *modelJob, could func(*modelJob) bool) *modelJob {
	best := j
	for _, o := range m.jobs {
		if o.Client == j.Client && o.Urgent == j.Urgent && o.rank() > j.rank() && could(o) && clientOrder(o, best) < 0 {
			best = o
		}
	}
	m.trade(best, j)
	return best
}

// applyPriority returns the job that a worker takes when it is j's turn.
func (m *model) applyPriority(w *modelWorker, j *modelJob) *modelJob {
	if j == nil || j.place != waiting || m.policy.ByLoad {
		return j
	}
	maxSlots := max(m.free(w), j.Need.slotsNeeded())
	return m.higherPriorityJob(j, func(o *modelJob) bool {
		return o.place == waiting && m.fits(w, o.Need) && o.Need.slotsNeeded() <= maxSlots
	})
}

// inPlaceOf returns the lower-ranked job whose queue position j has taken in a trade, or nil.
func (j *modelJob) inPlaceOf() *modelJob {
	if j.traded != nil && j.traded.rank() < j.rank() {
		return j.traded
	}
	return nil
}

func (m *model) trade(best, j *modelJob) {
	if jobOrder(best, j) <= 0 {
		return
	}
	if other := j.inPlaceOf(); other != nil && other.place != granted {
		j = other
	}
	m.untrade(best)
	m.untrade(j)
	m.swap(best, j)
}

func (m *model) swap(best, j *modelJob) {
	if jobOrder(j, best) < 0 {
		best.traded, j.traded = j, best
		best.FairStart, j.FairStart = j.stateFairStart, best.stateFairStart
	}
}

func (m *model) untrade(j *modelJob) {
	if other := j.traded; other != nil {
		j.traded, other.traded = nil, nil
		j.FairStart, other.FairStart = j.stateFairStart, other.stateFairStart
	}
}

// move handles a change of a job's fair start time in the state.
func (m *model) move(j *modelJob, fairStart int64) {
	if j.stateFairStart == fairStart {
		return
	}
	best, other := j, j.traded
	if other != nil && j.inPlaceOf() == nil {
		best, other = other, j
	}
	m.untrade(j)
	j.stateFairStart = fairStart
	j.FairStart = m.placeOf(j)
	if other != nil {
		m.swap(best, other)
	}
	m.matchWorkers()
}

// tradedBy returns the job that the state moves when it applies the grant of j, or nil.
func (m *model) tradedBy(j *modelJob) *modelJob {
	for _, o := range append(m.jobsWhere(func(*modelJob) bool { return true }), m.onWay[j.tookFrom]) {
		if o != nil && o.ID == j.tookFrom && (o.stateFairStart < j.stateFairStart || (o.stateFairStart == j.stateFairStart && o.ID < j.ID)) {
			return o
		}
	}
	return nil
}

// avoids reports whether jobs with this need avoid the worker: it is on their list, and another
// worker can run them.
func (m *model) avoids(w *modelWorker, n Need) bool {
	return slices.Contains(n.Avoid, w.Name) && m.hasOthers(n)
}

func (m *model) hasOthers(n Need) bool {
	return slices.ContainsFunc(m.workers, func(o *modelWorker) bool {
		return o.Inactive == "" && !slices.Contains(n.Avoid, o.Name) && m.couldRun(o, n)
	})
}

// addAvoidingNeed remembers the needs of jobs that avoid workers.
func (m *model) addAvoidingNeed(n Need) {
	if len(n.Avoid) > 0 && !slices.ContainsFunc(m.avoiding, func(s avoidingNeed) bool { return s.classKey() == n.classKey() }) {
		m.avoiding = append(m.avoiding, avoidingNeed{n, m.hasOthers(n)})
	}
}

type avoidingNeed struct {
	Need
	others bool // alternatives existed at the last update
}

// updateAlternatives requeues the workers whose avoidance was turned on or off.
func (m *model) updateAlternatives() {
	for i := range m.avoiding {
		s := &m.avoiding[i]
		if has := m.hasOthers(s.Need); has != s.others {
			s.others = has
			for _, name := range s.Avoid {
				if w := m.findWorker(name); w != nil {
					m.requeueWorker(w)
				}
			}
		}
	}
}

func wasLost(w *modelWorker, j *modelJob) bool { return slices.Contains(j.Lost, w.Name) }

// prefersWorker reports whether a should be asked to run the job before b, which may be nil. Workers
// that were lost with the job come last.
func (j *modelJob) prefersWorker(a, b *modelWorker) bool {
	switch {
	case b == nil:
		return true
	case wasLost(a, j) != wasLost(b, j):
		return wasLost(b, j)
	}
	return a.since < b.since
}
