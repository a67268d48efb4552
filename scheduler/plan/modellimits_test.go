package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// limitState records whether a job has passed a stage's limits.
type limitState uint8

const (
	away limitState = iota
	shut
	open
)

// modelAdmissionQueue identifies the jobs that wait for the same limits. Lanes are numbered in order of
// creation.
type modelAdmissionQueue struct {
	stage                int
	class, client, limit string
}

func (m *model) admissionQueueOf(j *modelJob, stage int) modelAdmissionQueue {
	l := modelAdmissionQueue{stage: stage, class: j.Need.classKey(), client: j.Client}
	if stage == keyStage {
		l.limit = j.Concurrency
	}
	return l
}

// jobsInAdmissionQueue returns an admission queue's jobs that are in the given state.
func (m *model) jobsInAdmissionQueue(l modelAdmissionQueue, state limitState) []*modelJob {
	all := m.jobsWhere(func(j *modelJob) bool { return j.at[l.stage] == state && m.admissionQueueOf(j, l.stage) == l })
	slices.SortFunc(all, l.order)
	return all
}

func (l modelAdmissionQueue) order(a, b *modelJob) int {
	if l.stage == keyStage {
		return keyOrder(a, b)
	}
	return clientOrder(a, b)
}

// keyOrder is the order of the jobs with one concurrency key.
func keyOrder(a, b *modelJob) int {
	if a.Urgent != b.Urgent {
		return jobOrder(a, b)
	}
	return cmp.Or(cmp.Compare(b.Priority, a.Priority), cmp.Compare(a.ID, b.ID))
}

func (m *model) isAtLimit(limit string) bool {
	return m.maxRunningFor(limit) > 0 && m.used[limit] >= m.maxRunningFor(limit)
}

func (m *model) isRunnable(n Need) bool {
	return slices.ContainsFunc(m.workers, func(w *modelWorker) bool { return w.Inactive == "" && m.couldRun(w, n) })
}

// jobsAtKey returns the jobs that could start if it were their turn at a key, in order.
func (m *model) jobsAtKey(key string) []*modelJob {
	all := m.jobsWhere(func(j *modelJob) bool {
		return j.at[keyStage] != away && j.Concurrency == key && m.isRunnable(j.Need) && !m.isAtLimit("c"+j.Client)
	})
	slices.SortFunc(all, keyOrder)
	return all
}

// promoteBlocker promotes a key's next job if jobs of other clients wait behind it.
func (m *model) promoteBlocker(key string) {
	all := m.jobsAtKey(key)
	if !slices.ContainsFunc(all, func(j *modelJob) bool { return j.Client != all[0].Client }) || all[0].isPromoted {
		return
	}
	for _, j := range m.jobsInAdmissionQueue(m.admissionQueueOf(all[0], keyStage), open) {
		m.unadmitJob(j, keyStage)
	}
	m.untrade(all[0])
	all[0].isPromoted = true
}

// roomInKeyQueue returns 1 if an admission queue has its concurrency key's next job, or has only jobs that could
// not start anyway. Otherwise it returns 0.
func (m *model) roomInKeyQueue(l modelAdmissionQueue) int {
	if slices.IndexFunc(m.jobsAtKey(l.limit), func(j *modelJob) bool { return m.admissionQueueOf(j, keyStage) == l }) > 0 {
		return 0
	}
	return 1
}

func (m *model) rebalanceKeys() {
	m.rebalance("kk")
	m.rebalance("kkk")
}

// maxRunningFor returns the maximum of the named limit of a pool, client or key; 0: no limit.
func (m *model) maxRunningFor(limit string) int {
	switch limit[0] {
	case 'p':
		return m.policy.MaxRunning
	case 'c':
		return cmp.Or(m.own[limit[1:]], m.policy.MaxRunningPerClient)
	}
	return atMost(limit[1:])
}

// atMost returns the concurrency limit that the tests use for a key: the length of the key.
func atMost(key string) int { return len(key) }

func (m *model) limitsAt(l modelAdmissionQueue) (limits []string) {
	if l.stage == keyStage {
		if l.limit != "" {
			limits = append(limits, "k"+l.limit)
		}
		return limits
	}
	for _, g := range []string{"c" + l.client, "p"} {
		if m.maxRunningFor(g) > 0 {
			limits = append(limits, g)
		}
	}
	return limits
}

func (m *model) admitJob(j *modelJob) { m.admitFrom(j, 0) }

func (m *model) admitFrom(j *modelJob, stage int) {
	for ; stage < stages; stage++ {
		if l := m.admissionQueueOf(j, stage); len(m.limitsAt(l)) > 0 {
			if m.admissionQueues[l] == 0 {
				m.inAdmissionQueue++
				m.admissionQueues[l] = m.inAdmissionQueue
			}
			j.at[stage], j.place = shut, limited
			m.balanceAdmissionQueue(l)
			return
		}
	}
	if m.paused {
		j.place = waiting
		return
	}
	m.placeJob(j)
}

func (m *model) balanceAdmissionQueue(l modelAdmissionQueue) {
	if m.paused {
		return
	}
	if l.stage == keyStage {
		m.rebalance("k" + l.limit)
		return
	}
	for _, j := range m.updateAdmitted(l) {
		m.admitFrom(j, l.stage+1)
	}
}

// updateAdmitted admits the first jobs of an admission queue, as many as fit, and blocks the others.
func (m *model) updateAdmitted(l modelAdmissionQueue) (next []*modelJob) {
	room := math.MaxInt
	for _, g := range m.limitsAt(l) {
		room = min(room, max(m.maxRunningFor(g)-m.used[g], 0))
	}
	if l.stage == keyStage {
		room = min(room, m.roomInKeyQueue(l))
	}
	all := append(m.jobsInAdmissionQueue(l, open), m.jobsInAdmissionQueue(l, shut)...)
	for before := m.jobsInAdmissionQueue(l, open); len(before) > room; before = before[:len(before)-1] {
		m.unadmitJob(before[len(before)-1], l.stage)
	}
	slices.SortFunc(all, l.order)
	through := all[:min(room, len(all))]
	for _, j := range through {
		if j.at[l.stage] == open {
			continue
		}
		if before := m.jobsInAdmissionQueue(l, open); len(before) == room {
			m.unadmitJob(before[len(before)-1], l.stage)
		}
		j.at[l.stage] = open
		next = append(next, j)
	}
	return next
}

func (m *model) unadmitJob(j *modelJob, stage int) {
	j.at[stage] = shut
	for s := stage + 1; s < stages; s++ {
		if m.leaveQueue(j, s) {
			m.balanceAdmissionQueue(m.admissionQueueOf(j, s))
		}
	}
	w := j.worker
	m.unlink(j)
	j.place = limited
	if w != nil {
		m.requeueWorker(w)
	}
}

// leaveQueue removes a job from its admission queue, and reports whether other jobs remain in it.
func (m *model) leaveQueue(j *modelJob, stage int) bool {
	if j.at[stage] == away {
		return false
	}
	j.at[stage] = away
	l := m.admissionQueueOf(j, stage)
	if len(m.jobsInAdmissionQueue(l, open))+len(m.jobsInAdmissionQueue(l, shut)) > 0 {
		return true
	}
	delete(m.admissionQueues, l)
	return false
}

func (m *model) leaveAdmissionQueues(j *modelJob) {
	if m.leaveQueue(j, limitStage) {
		m.balanceAdmissionQueue(m.admissionQueueOf(j, limitStage))
	}
	if j.at[keyStage] != away {
		m.leaveQueue(j, keyStage)
		m.rebalance("k" + j.Concurrency)
	}
}

// adjustUsage changes the usage of a job's limits by one.
func (m *model) adjustUsage(client, key string, by int) {
	wasFull := m.isAtLimit("c" + client)
	m.used["k"+key] += by
	for _, g := range []string{"p", "c" + client} {
		m.used[g] += by
		m.rebalance(g)
	}
	m.rebalance("k" + key)
	if wasFull != m.isAtLimit("c"+client) {
		m.rebalanceKeys()
	}
}

// admissionQueuesWhere returns the matching admission queues in order of creation.
func (m *model) admissionQueuesWhere(holds func(modelAdmissionQueue) bool) (admissionQueues []modelAdmissionQueue) {
	for l := range m.admissionQueues {
		if holds(l) {
			admissionQueues = append(admissionQueues, l)
		}
	}
	slices.SortFunc(admissionQueues, func(a, b modelAdmissionQueue) int { return cmp.Compare(m.admissionQueues[a], m.admissionQueues[b]) })
	return admissionQueues
}

func (m *model) rebalance(limit string) {
	if m.paused {
		return
	}
	type opened struct {
		*modelJob
		stage int
	}
	if limit[0] == 'k' && !m.isAtLimit(limit) {
		m.promoteBlocker(limit[1:])
	}
	var next []opened
	for _, l := range m.admissionQueuesWhere(func(l modelAdmissionQueue) bool { return slices.Contains(m.limitsAt(l), limit) }) {
		for _, j := range m.updateAdmitted(l) {
			next = append(next, opened{j, l.stage})
		}
	}
	slices.SortFunc(next, func(a, b opened) int { return m.turnOrder(a.modelJob, b.modelJob) })
	for _, o := range next {
		if o.at[o.stage] == open && o.place == limited {
			m.admitFrom(o.modelJob, o.stage+1)
		}
	}
}

// reapplyLimits calls limits to change the limits, and then sends all jobs through them again.
func (m *model) reapplyLimits(limits func()) {
	all := m.jobsWhere(func(*modelJob) bool { return true })
	m.paused = true
	byLoad := m.policy.ByLoad
	limits()
	for _, j := range all {
		w := j.worker
		m.unlink(j)
		m.leaveAdmissionQueues(j)
		if w != nil {
			m.requeueWorker(w)
		}
	}
	if byLoad != m.policy.ByLoad {
		m.applyRule()
	}
	for _, j := range all {
		m.admitFrom(j, 0)
	}
	m.resume()
}

func (m *model) resume() {
	m.paused = false
	for _, l := range m.admissionQueuesWhere(func(modelAdmissionQueue) bool { return true }) {
		m.balanceAdmissionQueue(l)
	}
	waited := slices.Clone(m.workers)
	slices.SortFunc(waited, func(a, b *modelWorker) int { return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(a.Name, b.Name)) })
	for _, w := range waited {
		m.requeueWorker(w)
	}
	m.matchWorkers()
}

func (m *model) queue(j *modelJob) {
	m.addAvoidingNeed(j.Need)
	m.addJob(j)
	m.admitJob(j)
	m.matchWorkers()
}

// cancel removes a waiting job.
func (m *model) cancel(id fsm.JobID) {
	j := m.remove(id)
	if j == nil {
		return
	}
	w := j.worker
	m.unlink(j)
	m.leaveAdmissionQueues(j)
	m.untrade(j)
	if w != nil {
		m.requeueWorker(w)
	}
	m.matchWorkers()
}

// addLease handles a grant that became a lease.
func (m *model) addLease(l Lease) {
	held := &modelLease{Lease: l, worker: m.findWorker(l.Worker), takes: m.costs.Uncached}
	m.noteStart(l.Client)
	held.part = m.usages[l.Client].partFor(held.worker.Labels)
	if j := m.onWay[l.Job]; j != nil {
		held.fillsFor, j.isCounted = j.fillsFor, false
	}
	if l.Cached {
		held.takes = m.costs.Cached
	}
	m.leases[l.ID] = held
	if !l.Cached {
		m.making[warmingCache{l.Hint, l.Worker}] = held
	}
	m.adjustUsage(l.Client, l.Key, 1)
	m.requeueWorker(held.worker)
	m.matchWorkers()
}

func (m *model) removeLease(id fsm.LeaseID) {
	l := m.leases[id]
	m.ageUsage(l.Client)
	delete(m.leases, id)
	if made := (warmingCache{l.Hint, l.Worker}); m.making[made] == l {
		delete(m.making, made)
	}
	m.adjustUsage(l.Client, l.Key, -1)
	m.requeueWorker(l.worker)
	m.matchWorkers()
}

func (m *model) resolveGrant(id fsm.JobID, waits bool) {
	j := m.onWay[id]
	if j.isCounted {
		m.ageUsage(j.Client)
	}
	delete(m.onWay, id)
	w := j.worker
	if j.fillsFor != 0 {
		w.filling -= j.Need.slotsNeeded()
	}
	m.adjustUsage(j.Client, j.Concurrency, -1)
	w.pending -= j.Need.slotsNeeded()
	i := slices.Index(m.warming, warmingCache{j.Hint, w.Name})
	m.warming = slices.Delete(m.warming, i, i+1)
	m.requeueWorker(w)
	m.untrade(j)
	if waits {
		again := newModelJob(j.original())
		again.passed, again.fullPoolDeadline = j.passed, j.fullPoolDeadline
		m.addJob(again)
		m.admitJob(again)
	}
	m.matchWorkers()
}

func (m *model) setInactive(w *modelWorker, why string) {
	if w.Inactive == why {
		return
	}
	was := w.Inactive
	w.Inactive = why
	m.updateAlternatives()
	if why == "" {
		m.rebalanceKeys()
		m.requeueWorker(w)
	} else if was == "" {
		m.releaseReservedJobs(w)
		m.rebalanceKeys()
	}
	m.matchWorkers()
}

func (m *model) releaseReservedJobs(w *modelWorker) {
	w.idle, w.since = false, 0
	m.replan(m.jobsWhere(func(j *modelJob) bool { return j.worker == w }))
}

func (m *model) replan(back []*modelJob) {
	slices.SortFunc(back, m.turnOrder)
	for _, j := range back {
		m.unlink(j)
	}
	for _, j := range back {
		if j.place == nowhere {
			m.placeJob(j)
			m.matchWorkers()
		}
	}
}
