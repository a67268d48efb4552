package plan

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// model is the planner's algorithm without any index: it looks at every job and every worker for
// each decision. Its files mirror the pool's. This file decides what a worker does next.
// modelwait_test.go has stealing and wide jobs, modellimits_test.go the limits,
// modelpriority_test.go priorities and the workers that jobs avoid, and modelload_test.go the load
// rule.
type model struct {
	policy   Policy
	costs    Costs
	hints    fakeHints
	now      int64
	warming  []warmingCache
	jobs     []*modelJob // waiting jobs, in any place
	onWay    map[fsm.JobID]*modelJob
	workers  []*modelWorker // in the order in which they joined first
	leases   map[fsm.LeaseID]*modelLease
	making   map[warmingCache]*modelLease
	asking   []*modelWorker
	turn     uint64
	grants   []Grant
	paused   bool
	avoiding []avoidingNeed // in the order in which they were first seen

	searched, slotsReservedAt int64
	searching, urgent         []string             // keys of the classes that the steal search still has to scan
	looked                    map[string]*modelJob // the steal cursor of each class

	used             map[string]int // running and granted jobs, by limit
	own              map[string]int // clients' own limits on running jobs
	admissionQueues  map[modelAdmissionQueue]int
	inAdmissionQueue int

	usages          map[string]*modelUsage
	rates           map[string]float64
	usageNo, starts int
	aged            int64
}

type warmingCache struct{ hint, worker string }

type modelJob struct {
	Job
	place            place
	worker           *modelWorker
	cost             int64
	passed           int64
	fullPoolDeadline int64
	fillsFor         fsm.JobID
	at               [stages]limitState
	awaitsCache      bool // the job waits for a cache until fullPoolDeadline
	isCounted        bool // its grant counts as held slots
	isPromoted       bool // the job has blocked other clients at its concurrency key

	stateFairStart int64     // the fair start time in the state; Job.FairStart changes with trades
	traded         *modelJob // the job that this job has traded places with
	tookFrom       fsm.JobID // the job in whose place this job was granted
}

type modelLease struct {
	Lease
	worker   *modelWorker
	takes    int64
	part     *labelUsage
	fillsFor fsm.JobID
}

type modelWorker struct {
	Worker
	pending int
	filling int
	wide    *modelJob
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

func newModelJob(j Job) *modelJob { return &modelJob{Job: j, stateFairStart: j.FairStart} }

func (m *model) fits(w *modelWorker, n Need) bool { return m.couldRun(w, n) && !m.avoids(w, n) }

func (m *model) couldRun(w *modelWorker, n Need) bool {
	if (n.Kind != "" && len(w.Kinds) > 0 && !slices.Contains(w.Kinds, n.Kind)) || !w.Features.Has(n.Features) {
		return false
	}
	for _, l := range n.Labels {
		if !slices.Contains(w.Labels, l) {
			return false
		}
	}
	return int(w.Slots) >= n.slotsNeeded()
}

// jobsWhere returns the waiting jobs that match, in order.
func (m *model) jobsWhere(holds func(j *modelJob) bool) (all []*modelJob) {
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
	return m.jobsWhere(func(j *modelJob) bool { return j.place == reserved && j.worker == w })
}

func (m *model) workload(w *modelWorker) (sum int64) {
	for _, j := range m.reservedFor(w) {
		sum += j.cost
	}
	return sum
}

// firstMatchingInModel returns the first match among the first few jobs of a queue.
func firstMatchingInModel(queue []*modelJob, holds func(j *modelJob) bool) *modelJob {
	queue = queue[:min(len(queue), maxScanDepth)]
	if i := slices.IndexFunc(queue, holds); i >= 0 {
		return queue[i]
	}
	return nil
}

func (m *model) findWorker(name string) *modelWorker {
	i := slices.IndexFunc(m.workers, func(w *modelWorker) bool { return w.Name == name })
	if i < 0 {
		return nil
	}
	return m.workers[i]
}

// preferredWorker is the worker that has a job's cache, if that is worth a wait.
func (m *model) preferredWorker(j *modelJob) (best *modelWorker) {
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
		w := m.findWorker(name)
		if w == nil || w.Inactive != "" || !m.fits(w, j.Need) || wasLost(w, j) {
			continue
		}
		if m.policy.Steal {
			if wait := m.expectedWait(w, j.Need.slotsNeeded(), m.workload(w)); wait <= m.costs.maxCacheWait() && (best == nil || wait < least) {
				best, least = w, wait
			}
			continue
		}
		if load := m.workload(w); load <= m.costs.Uncached && (best == nil || load < least || (load == least && w.Name > best.Name)) {
			best, least = w, load
		}
	}
	return best
}

func (m *model) reserveForPreferredWorker(j *modelJob) bool {
	w := m.preferredWorker(j)
	if w == nil {
		return false
	}
	if m.policy.Steal && m.policy.ByLoad {
		j.fullPoolDeadline = cmp.Or(j.fullPoolDeadline, m.now+m.costs.maxFullPoolWait(j.Urgent))
		if j.fullPoolDeadline <= m.now && (!w.idle || m.free(w) < j.Need.slotsNeeded()) {
			return false
		}
	}
	m.unlink(j)
	m.reserve(w, j, m.costs.Cached)
	j.awaitsCache = m.policy.Steal && m.policy.ByLoad
	return true
}

func (m *model) requeueWorker(w *modelWorker) {
	w.idle = false
	if w.Inactive == "" && !slices.Contains(m.asking, w) {
		m.asking = append(m.asking, w)
	}
}

func (m *model) reserve(w *modelWorker, j *modelJob, cost int64) {
	j.place, j.worker, j.cost = reserved, w, cost
	m.requeueWorker(w)
}

func (m *model) unlink(j *modelJob) {
	if j.worker != nil && j.worker.wide == j {
		j.worker.wide = nil
	}
	j.place, j.worker, j.cost, j.awaitsCache = nowhere, nil, 0, false
}

// placeJob gives a job to an idle worker, or leaves it in the backlog.
func (m *model) placeJob(j *modelJob) {
	var able, partial *modelWorker
	for _, w := range m.workers {
		if !w.idle || !m.fits(w, j.Need) {
			continue
		}
		if m.free(w) >= j.Need.slotsNeeded() {
			if j.prefersWorker(w, able) {
				able = w
			}
		} else if j.prefersWorker(w, partial) {
			partial = w
		}
	}
	switch {
	case able == nil && partial == nil:
	case able != nil && wasLost(able, j):
		m.reserve(able, j, m.costs.Uncached)
		return
	case m.reserveForPreferredWorker(j):
		return
	case able != nil:
		m.reserve(able, j, m.costs.Uncached)
		return
	case m.mayReserveSlots(j):
		m.reserveSlots(partial, j)
		return
	}
	j.place = waiting
	m.offerForBackfill(j)
}

func (m *model) nextJob(w *modelWorker) *modelJob {
	for {
		j := m.nextCandidate(w)
		if j == nil || j.place != waiting || wasLost(w, j) || !m.reserveForPreferredWorker(j) {
			return j
		}
	}
}

func (m *model) nextCandidate(w *modelWorker) *modelJob {
	if w.wide != nil {
		return m.nextWhileReservingSlots(w)
	}
	if m.policy.ByLoad {
		return m.nextByLoad(w)
	}
	free, queue := m.free(w), m.reservedFor(w)
	var own *modelJob
	if len(queue) > 0 {
		own = queue[0]
		if m.awaitsCacheBuild(w, own) || (own.Need.slotsNeeded() > free && !m.mayReserveSlots(own)) {
			own = firstMatchingInModel(queue, func(j *modelJob) bool { return j.Need.slotsNeeded() <= free && !m.awaitsCacheBuild(w, j) })
		}
	}
	if own != nil {
		maxSlots := max(free, own.Need.slotsNeeded())
		own = m.higherPriorityJob(own, func(o *modelJob) bool {
			return o.place == reserved && o.worker == w && o.Need.slotsNeeded() <= maxSlots && !m.awaitsCacheBuild(w, o)
		})
	}
	if own != nil && (own.Urgent || !m.policy.Steal) {
		return own
	}
	j := m.backlogHead(w, func(*modelJob) bool { return true })
	if j != nil && j.place == waiting && j.Need.slotsNeeded() > free && !m.mayReserveSlots(j) {
		j = m.backlogHead(w, func(j *modelJob) bool { return j.Need.slotsNeeded() <= free })
	}
	j = m.applyPriority(w, j)
	switch {
	case own != nil && (j == nil || !j.Urgent):
		return own
	case j == nil:
		return firstMatchingInModel(queue, func(j *modelJob) bool { return j.Need.slotsNeeded() <= free })
	}
	return j
}

// backlogHead returns the first matching job of the backlog that fits a worker.
func (m *model) backlogHead(w *modelWorker, holds func(*modelJob) bool) *modelJob {
	best := firstMatchingInModel(m.classHeads(w, false), holds)
	reservations := m.jobsWhere(func(j *modelJob) bool {
		return j.place == awaitingSlots && m.fits(w, j.Need) && j.Need.slotsNeeded() <= m.free(w)
	})
	if len(reservations) > 0 && holds(reservations[0]) && (best == nil || !m.overtakesWideJob(best, reservations[0])) {
		return reservations[0]
	}
	return best
}

func (m *model) matchWorkers() {
	if m.paused {
		return
	}
	for len(m.asking) > 0 || m.steal() {
		if len(m.asking) == 0 {
			continue
		}
		w := m.asking[0]
		m.asking = m.asking[1:]
		m.fillWorker(w)
	}
}

func (m *model) fillWorker(w *modelWorker) {
	w.idle = false
	for w.Inactive == "" && m.free(w) > 0 {
		j := m.nextJob(w)
		switch {
		case j == nil:
			w.idle = true
			if w.since == 0 {
				m.turn++
				w.since = m.turn
			}
			return
		case j.Need.slotsNeeded() <= m.free(w):
			m.grant(w, j)
		case w.wide == j:
			return
		default:
			m.reserveSlots(w, j)
		}
	}
}

func (m *model) grant(w *modelWorker, j *modelJob) {
	reservingWorker := j.worker
	if w.wide != nil && w.wide != j && !m.overtakesWideJob(j, w.wide) {
		j.fillsFor = w.wide.ID
		w.filling += j.Need.slotsNeeded()
	}
	m.unlink(j)
	m.noteStart(j.Client)
	m.onWay[j.ID], j.isCounted = j, true
	for s := range stages {
		m.leaveQueue(j, s)
	}
	m.remove(j.ID)
	m.adjustUsage(j.Client, j.Concurrency, 1)
	if reservingWorker != nil && reservingWorker != w {
		m.requeueWorker(reservingWorker)
	}
	j.place, j.worker, j.tookFrom = granted, w, 0
	if other := j.inPlaceOf(); other != nil {
		j.tookFrom = other.ID
	}
	w.pending += j.Need.slotsNeeded()
	w.since = 0
	m.warming = append(m.warming, warmingCache{j.Hint, w.Name})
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
