package plan

import (
	"slices"
)

// clientOrder is the order among the jobs of one client.
func clientOrder(a, b *modelJob) int {
	if a.Urgent == b.Urgent && a.Priority != b.Priority {
		return int(b.Priority) - int(a.Priority)
	}
	return jobOrder(a, b)
}

// higherPriorityJob is, of some jobs, the one that goes before j though it comes later in the backlog;
// j itself if there is none.
func (m *model) higherPriorityJob(j *modelJob, could func(*modelJob) bool) *modelJob {
	best := j
	for _, o := range m.jobs {
		if o.Client == j.Client && o.Urgent == j.Urgent && o.Priority > j.Priority && could(o) && clientOrder(o, best) < 0 {
			best = o
		}
	}
	m.trade(best, j)
	return best
}

// applyPriority is what a worker takes when it is the turn of j.
func (m *model) applyPriority(w *modelWorker, j *modelJob) *modelJob {
	if j == nil || j.place != waiting {
		return j
	}
	most := max(m.free(w), j.Need.slotsNeeded())
	return m.higherPriorityJob(j, func(o *modelJob) bool { return o.place == waiting && m.fits(w, o.Need) && o.Need.slotsNeeded() <= most })
}

// inPlaceOf is the job whose place a job has got by its priority.
func (j *modelJob) inPlaceOf() *modelJob {
	if j.traded != nil && j.traded.Priority < j.Priority {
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

// move is for a job that the state has given another place.
func (m *model) move(j *modelJob, fairStart int64) {
	if j.stateFairStart == fairStart {
		return
	}
	best, other := j, j.traded
	if other != nil && j.inPlaceOf() == nil {
		best, other = other, j
	}
	m.untrade(j)
	j.stateFairStart, j.FairStart = fairStart, fairStart
	if other != nil {
		m.swap(best, other)
	}
	m.matchWorkers()
}

// tradedBy is the job that has another place when the state applies the grant of j; nil: none.
func (m *model) tradedBy(j *modelJob) *modelJob {
	for _, o := range append(m.jobsWhere(func(*modelJob) bool { return true }), m.onWay[j.tookFrom]) {
		if o != nil && o.ID == j.tookFrom && (o.stateFairStart < j.stateFairStart || o.stateFairStart == j.stateFairStart && o.ID < j.ID) {
			return o
		}
	}
	return nil
}

// avoids says whether a worker has failed such jobs and another one can run them.
func (m *model) avoids(w *modelWorker, n Need) bool {
	return slices.Contains(n.Avoid, w.Name) && m.hasOthers(n)
}

func (m *model) hasOthers(n Need) bool {
	return slices.ContainsFunc(m.workers, func(o *modelWorker) bool {
		return o.Inactive == "" && !slices.Contains(n.Avoid, o.Name) && m.couldRun(o, n)
	})
}

// addAvoidingNeed keeps the needs of jobs that avoid workers.
func (m *model) addAvoidingNeed(n Need) {
	if len(n.Avoid) > 0 && !slices.ContainsFunc(m.avoiding, func(s avoidingNeed) bool { return s.classKey() == n.classKey() }) {
		m.avoiding = append(m.avoiding, avoidingNeed{n, m.hasOthers(n)})
	}
}

type avoidingNeed struct {
	Need
	others bool // there were some
}

// updateAlternatives has workers look for work that are avoided no longer, or again.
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

// prefersWorker says whether a worker is to be asked before b, which may be nil, to run a job: those
// that were lost with it come last.
func (j *modelJob) prefersWorker(a, b *modelWorker) bool {
	switch {
	case b == nil:
		return true
	case wasLost(a, j) != wasLost(b, j):
		return wasLost(b, j)
	}
	return a.since < b.since
}
