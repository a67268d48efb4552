package plan

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// model is the algorithm without any index: it looks at every job and every
// worker for each decision. Its files follow the pool's: here is what a worker does
// next, modelwait_test.go has stealing and wide jobs, modellimits_test.go the limits,
// modelpriority_test.go priorities and the workers that jobs avoid.
type model struct {
	policy  Policy
	costs   Costs
	hints   fakeHints
	now     int64
	warming []warmth
	jobs    []*modelJob // that wait, in whatever place
	onWay   map[fsm.JobID]*modelJob
	workers []*modelWorker // in the order in which they joined first
	leases  map[fsm.LeaseID]*modelLease
	making  map[warmth]*modelLease
	asking  []*modelWorker
	turn    uint64
	grants  []Grant
	paused  bool
	shy     []shyNeed // in the order in which they were first seen

	searched, gathered int64
	searching, urgent  []string             // classes
	looked             map[string]*modelJob // in these

	used  map[string]int // by limit
	own   map[string]int // limits of clients
	lanes map[modelLane]int
	laned int
}

type warmth struct{ hint, worker string }

type modelJob struct {
	Job
	place    place
	worker   *modelWorker
	cost     int64
	passed   int64
	fillsFor fsm.JobID
	at       [stages]limitState

	told     int64     // the fair start time that the state has; Job's is that of its place
	traded   *modelJob // it has traded places with this one
	tookFrom fsm.JobID // granted in the place of this one
}

type modelLease struct {
	Lease
	worker   *modelWorker
	takes    int64
	fillsFor fsm.JobID
}

type modelWorker struct {
	Worker
	pending int
	filling int
	claim   *modelJob
	idle    bool
	since   uint64
}

func (m *model) held(w *modelWorker) (held []*modelLease) {
	for _, l := range m.leases {
		if l.worker == w {
			held = append(held, l)
		}
	}
	return held
}

func (m *model) free(w *modelWorker) int {
	free := int(w.Slots) - w.pending
	for _, l := range m.held(w) {
		free -= int(l.Slots)
	}
	return free
}

func jobOrder(a, b *modelJob) int {
	switch {
	case a.Urgent && !b.Urgent:
		return -1
	case b.Urgent && !a.Urgent:
		return 1
	}
	return cmp.Or(cmp.Compare(a.FairStart, b.FairStart), cmp.Compare(a.ID, b.ID))
}

func newModelJob(j Job) *modelJob { return &modelJob{Job: j, told: j.FairStart} }

func (m *model) fits(w *modelWorker, n Need) bool { return m.couldRun(w, n) && !m.avoids(w, n) }

func (m *model) couldRun(w *modelWorker, n Need) bool {
	if n.Kind != "" && len(w.Kinds) > 0 && !slices.Contains(w.Kinds, n.Kind) || !w.Features.Has(n.Features) {
		return false
	}
	for _, l := range n.Labels {
		if !slices.Contains(w.Labels, l) {
			return false
		}
	}
	return int(w.Slots) >= n.slots()
}

// those are the waiting jobs of which something holds, in order.
func (m *model) those(holds func(j *modelJob) bool) (all []*modelJob) {
	for _, j := range m.jobs {
		if holds(j) {
			all = append(all, j)
		}
	}
	slices.SortFunc(all, jobOrder)
	return all
}

// reservedFor is a worker's own queue.
func (m *model) reservedFor(w *modelWorker) []*modelJob {
	return m.those(func(j *modelJob) bool { return j.place == reserved && j.worker == w })
}

func (m *model) workload(w *modelWorker) (sum int64) {
	for _, j := range m.reservedFor(w) {
		sum += j.cost
	}
	return sum
}

// early is the first of a queue's first few jobs of which something holds.
func early(queue []*modelJob, holds func(j *modelJob) bool) *modelJob {
	queue = queue[:min(len(queue), deep)]
	if i := slices.IndexFunc(queue, holds); i >= 0 {
		return queue[i]
	}
	return nil
}

func (m *model) find(name string) *modelWorker {
	i := slices.IndexFunc(m.workers, func(w *modelWorker) bool { return w.Name == name })
	if i < 0 {
		return nil
	}
	return m.workers[i]
}

// preferred is the worker that has a job's cache, if that is worth a wait.
func (m *model) preferred(j *modelJob) (best *modelWorker) {
	if j.Hint == "" {
		return nil
	}
	var names []string
	for _, h := range m.warming {
		if h.hint == j.Hint {
			names = append(names, h.worker)
		}
	}
	var least int64
	for _, name := range append(names, m.hints[j.Hint]...) {
		w := m.find(name)
		if w == nil || w.Inactive != "" || !m.fits(w, j.Need) || wasLost(w, j) {
			continue
		}
		if m.policy.Steal {
			if wait := m.delay(w, j.Need.slots(), m.workload(w)); wait <= m.costs.cacheWait() && (best == nil || wait < least) {
				best, least = w, wait
			}
			continue
		}
		if load := m.workload(w); load <= m.costs.Uncached && (best == nil || load < least || load == least && w.Name > best.Name) {
			best, least = w, load
		}
	}
	return best
}

func (m *model) prefer(j *modelJob) bool {
	w := m.preferred(j)
	if w == nil {
		return false
	}
	m.unlink(j)
	m.reserve(w, j, m.costs.Cached)
	return true
}

func (m *model) stir(w *modelWorker) {
	w.idle = false
	if w.Inactive == "" && !slices.Contains(m.asking, w) {
		m.asking = append(m.asking, w)
	}
}

func (m *model) reserve(w *modelWorker, j *modelJob, cost int64) {
	j.place, j.worker, j.cost = reserved, w, cost
	m.stir(w)
}

func (m *model) unlink(j *modelJob) {
	if j.worker != nil && j.worker.claim == j {
		j.worker.claim = nil
	}
	j.place, j.worker, j.cost = nowhere, nil, 0
}

// arrive gives a job to an idle worker, or leaves it in the backlog.
func (m *model) arrive(j *modelJob) {
	var able, partial *modelWorker
	for _, w := range m.workers {
		if !w.idle || !m.fits(w, j.Need) {
			continue
		}
		if m.free(w) >= j.Need.slots() {
			if j.wants(w, able) {
				able = w
			}
		} else if j.wants(w, partial) {
			partial = w
		}
	}
	switch {
	case able == nil && partial == nil:
	case able != nil && wasLost(able, j):
		m.reserve(able, j, m.costs.Uncached)
		return
	case m.prefer(j):
		return
	case able != nil:
		m.reserve(able, j, m.costs.Uncached)
		return
	case m.mayGather(j):
		m.gather(partial, j)
		return
	}
	j.place = waiting
	m.offer(j)
}

func (m *model) next(w *modelWorker) *modelJob {
	for {
		j := m.candidate(w)
		if j == nil || j.place != waiting || wasLost(w, j) || !m.prefer(j) {
			return j
		}
	}
}

func (m *model) candidate(w *modelWorker) *modelJob {
	if w.claim != nil {
		return m.meanwhile(w)
	}
	free, queue := m.free(w), m.reservedFor(w)
	var own *modelJob
	if len(queue) > 0 {
		own = queue[0]
		if m.parked(w, own) || own.Need.slots() > free && !m.mayGather(own) {
			own = early(queue, func(j *modelJob) bool { return j.Need.slots() <= free && !m.parked(w, j) })
		}
	}
	if own != nil {
		most := max(free, own.Need.slots())
		own = m.favourite(own, func(o *modelJob) bool {
			return o.place == reserved && o.worker == w && o.Need.slots() <= most && !m.parked(w, o)
		})
	}
	if own != nil && (own.Urgent || !m.policy.Steal) {
		return own
	}
	j := m.head(w, func(*modelJob) bool { return true })
	if j != nil && j.place == waiting && j.Need.slots() > free && !m.mayGather(j) {
		j = m.head(w, func(j *modelJob) bool { return j.Need.slots() <= free })
	}
	j = m.favoured(w, j)
	switch {
	case own != nil && (j == nil || !j.Urgent):
		return own
	case j == nil:
		return early(queue, func(j *modelJob) bool { return j.Need.slots() <= free })
	}
	return j
}

// head is the first job of the backlog that fits a worker and of which something holds.
func (m *model) head(w *modelWorker, holds func(*modelJob) bool) *modelJob {
	all := m.those(func(j *modelJob) bool {
		return m.fits(w, j.Need) && holds(j) && (j.place == waiting || j.place == claiming && j.Need.slots() <= m.free(w))
	})
	if len(all) == 0 {
		return nil
	}
	return all[0]
}

func (m *model) run() {
	if m.paused {
		return
	}
	for len(m.asking) > 0 || m.steal() {
		if len(m.asking) == 0 {
			continue
		}
		w := m.asking[0]
		m.asking = m.asking[1:]
		m.ask(w)
	}
}

func (m *model) ask(w *modelWorker) {
	w.idle = false
	for w.Inactive == "" && m.free(w) > 0 {
		j := m.next(w)
		switch {
		case j == nil:
			w.idle = true
			if w.since == 0 {
				m.turn++
				w.since = m.turn
			}
			return
		case j.Need.slots() <= m.free(w):
			m.grant(w, j)
		case w.claim == j:
			return
		default:
			m.gather(w, j)
		}
	}
}

func (m *model) grant(w *modelWorker, j *modelJob) {
	claimant := j.worker
	if w.claim != nil && jobOrder(w.claim, j) < 0 {
		j.fillsFor = w.claim.ID
		w.filling += j.Need.slots()
	}
	m.unlink(j)
	for s := range stages {
		m.leave(j, s)
	}
	m.remove(j.ID)
	m.pass(j.Client, j.Concurrency, 1)
	if claimant != nil && claimant != w {
		m.stir(claimant)
	}
	j.place, j.worker, j.tookFrom = granted, w, 0
	if other := j.inPlaceOf(); other != nil {
		j.tookFrom = other.ID
	}
	m.onWay[j.ID] = j
	w.pending += j.Need.slots()
	w.since = 0
	m.warming = append(m.warming, warmth{j.Hint, w.Name})
	m.grants = append(m.grants, Grant{Job: j.ID, Worker: w.Name, InPlaceOf: j.tookFrom, RenewalTimeout: j.Need.Features.Has(jobkind.ConcurrencyKey)})
}

func (m *model) remove(id fsm.JobID) *modelJob {
	i := slices.IndexFunc(m.jobs, func(j *modelJob) bool { return j.ID == id })
	if i < 0 {
		return nil
	}
	j := m.jobs[i]
	m.jobs = slices.Delete(m.jobs, i, i+1)
	return j
}
