package plan

import (
	"cmp"
	"slices"
	"strings"
)

// expectedWait returns how long a job should wait for a worker with the given reserved work.
func (m *model) expectedWait(w *modelWorker, slots int, workload int64) int64 {
	held := m.held(w)
	wait := workload / int64(w.Slots)
	switch {
	case m.free(w) >= slots:
		return wait
	case slots > 1:
		until, _ := m.timeUntilFree(w, slots, m.remainingTime)
		return wait + max(until, 1)
	case len(held) == 0:
		return wait + 1
	}
	left := m.remainingTime(held[0])
	for _, l := range held {
		left = min(left, m.remainingTime(l))
	}
	return wait + left
}

func (m *model) remainingTime(l *modelLease) int64 {
	if ran := max(m.now-l.Started, 0); ran >= l.takes {
		return ran
	}
	return l.takes - max(m.now-l.Started, 0)
}

func (m *model) awaitsCacheBuild(w *modelWorker, j *modelJob) bool {
	l := m.making[warmingCache{j.Hint, w.Name}]
	return m.policy.Steal && j.Hint != "" && !j.Urgent && l != nil && m.now-l.Started < l.takes
}

func (m *model) mayReserveSlots(j *modelJob) bool {
	if j.passed == 0 && m.policy.WideAfter > 0 {
		j.passed = m.now
		if m.policy.ByLoad {
			j.passed = min(max(j.QueuedAt, m.now-m.policy.WideAfter+1, 1), m.now)
		}
	}
	return m.now-j.passed >= m.policy.WideAfter
}

// reserveSlots lets a worker reserve slots for a job.
func (m *model) reserveSlots(w *modelWorker, j *modelJob) {
	w.idle = false
	if j.place != reserved {
		m.unlink(j)
		j.place, j.worker = awaitingSlots, w
	}
	w.wide = j
}

// timeUntilFree returns when a worker should have the given number of slots free.
func (m *model) timeUntilFree(w *modelWorker, slots int, left func(*modelLease) int64) (wait int64, known bool) {
	free, held := m.free(w)+w.filling, m.held(w)
	slices.SortFunc(held, func(a, b *modelLease) int { return cmp.Compare(left(a), left(b)) })
	for _, l := range held {
		if w.wide != nil && l.fillsFor == w.wide.ID {
			free += int(l.Slots)
		}
	}
	for _, l := range held {
		if free < slots && (w.wide == nil || l.fillsFor != w.wide.ID) {
			free += int(l.Slots)
			wait = left(l)
		}
	}
	return wait, free >= slots
}

// nextWhileReservingSlots returns the next job of a worker that reserves slots.
func (m *model) nextWhileReservingSlots(w *modelWorker) *modelJob {
	free := m.free(w)
	sooner := func(j *modelJob) bool { return j.Need.slotsNeeded() <= free && m.overtakesWideJob(j, w.wide) }
	own, j := firstMatchingInModel(m.reservedFor(w), sooner), m.applyPriority(w, m.backlogHead(w, sooner))
	switch {
	case own != nil && (j == nil || m.turnOrder(own, j) < 0):
		return own
	case j != nil:
		return j
	case w.wide.Need.slotsNeeded() > free:
		if j := m.findBackfill(w); j != nil {
			return j
		}
	}
	return w.wide
}

func (m *model) findBackfill(w *modelWorker) *modelJob {
	spare := m.backfillWindow(w)
	if spare == 0 {
		return nil
	}
	queues := map[string][]*modelJob{"own": m.reservedFor(w)}
	for _, j := range m.jobsWhere(func(j *modelJob) bool { return j.place == waiting && m.fits(w, j.Need) }) {
		queues[j.Need.classKey()] = append(queues[j.Need.classKey()], j)
	}
	if m.policy.ByLoad {
		queues = map[string][]*modelJob{"own": m.reservedFor(w), "backlog": m.classHeads(w, true)}
	}
	var best *modelJob
	for _, queue := range queues {
		j := firstMatchingInModel(queue, func(j *modelJob) bool { return j.Need.slotsNeeded() <= m.free(w) && m.expectedRunTime(w, j) <= spare })
		if j != nil && (best == nil || m.turnOrder(j, best) < 0) {
			best = j
		}
	}
	return best
}

func (m *model) backfillWindow(w *modelWorker) int64 {
	wait, known := m.timeUntilFree(w, w.wide.Need.slotsNeeded(), func(l *modelLease) int64 {
		if m.now-l.Started < l.takes {
			return m.remainingTime(l)
		}
		return m.remainingTime(l) / 4
	})
	if !known || m.policy.WideAfter == 0 {
		return 0
	}
	return wait
}

// expectedRunTime is how long a job should run on a worker.
func (m *model) expectedRunTime(w *modelWorker, j *modelJob) int64 {
	if j.Hint != "" && slices.Contains(m.hints[j.Hint], w.Name) {
		return m.costs.Cached
	}
	return m.costs.Uncached
}

// offerForBackfill requeues one worker that reserves slots and may run j meanwhile. It picks the
// worker whose wide job is furthest back in the queue.
func (m *model) offerForBackfill(j *modelJob) {
	var taker *modelWorker
	for _, w := range m.workers {
		if w.wide == nil || m.free(w) < j.Need.slotsNeeded() || !m.fits(w, j.Need) ||
			(!m.overtakesWideJob(j, w.wide) && m.expectedRunTime(w, j) > m.backfillWindow(w)) {
			continue
		}
		if taker == nil || jobOrder(taker.wide, w.wide) < 0 {
			taker = w
		}
	}
	if taker != nil {
		m.requeueWorker(taker)
	}
}

func (m *model) advance(now int64) {
	m.now = now
	m.ageUsages()
	m.endCacheWaits()
	m.reserveSlotsForWideJobs()
	passed := slices.ContainsFunc(m.jobs, func(j *modelJob) bool { return j.place == waiting && j.passed != 0 })
	var reservingWorkers []*modelWorker
	for _, w := range m.workers {
		if w.wide != nil {
			reservingWorkers = append(reservingWorkers, w)
		}
	}
	if now-m.searched < searchInterval || (!m.canSteal() && !passed && len(reservingWorkers) == 0) {
		return
	}
	m.startStealSearch()
	slices.SortFunc(reservingWorkers, func(a, b *modelWorker) int { return strings.Compare(a.Name, b.Name) })
	for _, w := range reservingWorkers {
		m.requeueWorker(w)
	}
	m.matchWorkers()
}

func (m *model) endCacheWaits() {
	due := m.jobsWhere(func(j *modelJob) bool { return j.awaitsCache && j.fullPoolDeadline <= m.now })
	slices.SortFunc(due, func(a, b *modelJob) int {
		return cmp.Or(cmp.Compare(a.fullPoolDeadline, b.fullPoolDeadline), cmp.Compare(a.ID, b.ID))
	})
	for _, j := range due {
		if j.worker.wide == j {
			m.requeueWorker(j.worker)
		}
	}
	m.replan(due)
	m.matchWorkers()
}

func (m *model) reserveSlotsForWideJobs() {
	var due []*modelJob
	for _, j := range m.jobs {
		if j.place == waiting && j.passed != 0 && m.now-j.passed >= m.policy.WideAfter {
			due = append(due, j)
		}
	}
	if len(due) == 0 || m.now-m.slotsReservedAt < searchInterval {
		return
	}
	m.slotsReservedAt = m.now
	slices.SortFunc(due, func(a, b *modelJob) int { return cmp.Or(cmp.Compare(a.passed, b.passed), cmp.Compare(a.ID, b.ID)) })
	could := map[string][]*modelWorker{} // candidate workers by class, computed when the class's first job has its turn
	for _, j := range due {
		class := j.Need.classKey()
		if _, ok := could[class]; !ok {
			could[class] = m.slotReservationCandidates(j)
		}
		for len(could[class]) > 0 && could[class][0].wide != nil {
			could[class] = could[class][1:]
		}
		if len(could[class]) == 0 || j.place != waiting {
			continue
		}
		w := could[class][0]
		could[class] = could[class][1:]
		m.reserveSlots(w, j)
		m.requeueWorker(w)
		m.matchWorkers()
	}
}

func (m *model) slotReservationCandidates(j *modelJob) []*modelWorker {
	could := []*modelWorker{}
	waits := map[*modelWorker]int64{}
	for _, w := range m.workers {
		if w.Inactive == "" && w.wide == nil && m.fits(w, j.Need) {
			could = append(could, w)
			waits[w], _ = m.timeUntilFree(w, j.Need.slotsNeeded(), m.remainingTime)
		}
	}
	slices.SortFunc(could, func(a, b *modelWorker) int {
		return cmp.Or(cmp.Compare(waits[a], waits[b]), strings.Compare(a.Name, b.Name))
	})
	return could
}

// queueOf is the reserved jobs of a class.
func (m *model) queueOf(class string) []*modelJob {
	return m.jobsWhere(func(j *modelJob) bool { return j.place == reserved && j.Need.classKey() == class })
}

// canSteal reports whether there are idle workers, and jobs to steal.
func (m *model) canSteal() bool {
	return m.policy.Steal && slices.ContainsFunc(m.workers, func(w *modelWorker) bool { return w.idle && m.free(w) > 0 }) &&
		slices.ContainsFunc(m.jobs, func(j *modelJob) bool { return j.place == reserved })
}

func (m *model) startStealSearch() {
	m.searched, m.searching, m.urgent = m.now, nil, nil
	classes := map[string]bool{}
	for _, j := range m.jobs {
		if m.canSteal() && j.place == reserved && m.longestIdle(j) != nil {
			classes[j.Need.classKey()] = true
		}
	}
	for class := range classes {
		m.searching = append(m.searching, class)
		if m.queueOf(class)[0].Urgent {
			m.urgent = append(m.urgent, class)
		}
	}
	slices.Sort(m.searching)
	slices.Sort(m.urgent)
}

// steal gives an idle worker a job that is reserved for another one.
func (m *model) steal() bool {
	for len(m.searching) > 0 && m.canSteal() {
		classes := &m.searching
		if len(m.urgent) > 0 {
			classes = &m.urgent
		}
		class := (*classes)[0]
		var order []*modelJob
		if classes == &m.urgent {
			order = m.queueOf(class)
			order = slices.DeleteFunc(order, func(j *modelJob) bool { return !j.Urgent })
		} else {
			all := m.queueOf(class)
			slices.Reverse(all)
			for _, j := range all {
				if last := m.looked[class]; last != nil && jobOrder(j, last) <= 0 {
					order = append(order, j)
				}
			}
			order = append(order, all...)
		}
		found := false
		for _, j := range order[:min(len(order), maxStealCandidates)] {
			if classes == &m.searching {
				m.looked[class] = j
			}
			if thief := m.findStealer(j); thief != nil {
				thief.idle = false
				m.grant(thief, j)
				m.requeueWorker(thief)
				found = true
				break
			}
		}
		if found {
			return true
		}
		*classes = (*classes)[1:]
	}
	m.searching, m.urgent = nil, nil
	return false
}

func (m *model) longestIdle(j *modelJob) (longest *modelWorker) {
	for _, w := range m.workers {
		if w.idle && m.fits(w, j.Need) && m.free(w) >= j.Need.slotsNeeded() && j.prefersWorker(w, longest) {
			longest = w
		}
	}
	return longest
}

// findStealer is an idle worker on which a reserved job would end sooner.
func (m *model) findStealer(j *modelJob) *modelWorker {
	longest := m.longestIdle(j)
	wait := m.expectedWait(j.worker, j.Need.slotsNeeded(), m.workload(j.worker)-j.cost)
	if longest == nil || wait == 0 {
		return nil
	}
	for _, name := range m.hints[j.Hint] {
		w := m.findWorker(name)
		if w != nil && w.idle && w != j.worker && m.free(w) >= j.Need.slotsNeeded() && m.fits(w, j.Need) && (!wasLost(w, j) || wasLost(longest, j)) {
			return w
		}
	}
	if longest == j.worker || wait <= m.costs.maxCacheWait() {
		return nil
	}
	return longest
}
