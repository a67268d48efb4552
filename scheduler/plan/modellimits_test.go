package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// limitState is whether a job is let through a stage's limits.
type limitState uint8

const (
	away limitState = iota
	shut
	open
)

// modelLane is jobs that wait at the same limits. Their number is when they began to.
type modelLane struct {
	stage                int
	class, client, limit string
}

func (m *model) laneOf(j *modelJob, stage int) modelLane {
	l := modelLane{stage: stage, class: j.Need.key(), client: j.Client}
	if stage == keyStage {
		l.limit = j.Concurrency
	}
	return l
}

// in is the jobs of a lane in one state.
func (m *model) in(l modelLane, state limitState) []*modelJob {
	all := m.those(func(j *modelJob) bool { return j.at[l.stage] == state && m.laneOf(j, l.stage) == l })
	slices.SortFunc(all, clientOrder)
	return all
}

// The limits of a pool, a client and a concurrency key by name, with how many they let run; 0:
// any number.
func (m *model) mostOf(limit string) int {
	switch limit[0] {
	case 'p':
		return m.policy.MaxRunning
	case 'c':
		return cmp.Or(m.own[limit[1:]], m.policy.MaxRunningPerClient)
	}
	return atMost(limit[1:])
}

// atMost is what all jobs of a key say: its length.
func atMost(key string) int { return len(key) }

func (m *model) limitsAt(l modelLane) (limits []string) {
	if l.stage == keyStage {
		if l.limit != "" {
			limits = append(limits, "k"+l.limit)
		}
		return limits
	}
	for _, g := range []string{"c" + l.client, "p"} {
		if m.mostOf(g) > 0 {
			limits = append(limits, g)
		}
	}
	return limits
}

func (m *model) enter(j *modelJob) { m.through(j, 0) }

func (m *model) through(j *modelJob, stage int) {
	for ; stage < stages; stage++ {
		if l := m.laneOf(j, stage); len(m.limitsAt(l)) > 0 {
			if m.lanes[l] == 0 {
				m.laned++
				m.lanes[l] = m.laned
			}
			j.at[stage], j.place = shut, limited
			m.balance(l)
			return
		}
	}
	if m.paused {
		j.place = waiting
		return
	}
	m.arrive(j)
}

func (m *model) balance(l modelLane) {
	if m.paused {
		return
	}
	for _, j := range m.open(l) {
		m.through(j, l.stage+1)
	}
}

// open lets the first of a lane through, as many as there is room for, and takes others back.
func (m *model) open(l modelLane) (next []*modelJob) {
	room := math.MaxInt
	for _, g := range m.limitsAt(l) {
		room = min(room, max(m.mostOf(g)-m.used[g], 0))
	}
	all := append(m.in(l, open), m.in(l, shut)...)
	for before := m.in(l, open); len(before) > room; before = before[:len(before)-1] {
		m.pull(before[len(before)-1], l.stage)
	}
	slices.SortFunc(all, clientOrder)
	through := all[:min(room, len(all))]
	for _, j := range through {
		if j.at[l.stage] == open {
			continue
		}
		if before := m.in(l, open); len(before) == room {
			m.pull(before[len(before)-1], l.stage)
		}
		j.at[l.stage] = open
		next = append(next, j)
	}
	return next
}

func (m *model) pull(j *modelJob, stage int) {
	j.at[stage] = shut
	for s := stage + 1; s < stages; s++ {
		if m.leave(j, s) {
			m.balance(m.laneOf(j, s))
		}
	}
	w := j.worker
	m.unlink(j)
	j.place = limited
	if w != nil {
		m.stir(w)
	}
}

// leave says whether others are in the lane that a job leaves.
func (m *model) leave(j *modelJob, stage int) bool {
	if j.at[stage] == away {
		return false
	}
	j.at[stage] = away
	l := m.laneOf(j, stage)
	if len(m.in(l, open))+len(m.in(l, shut)) > 0 {
		return true
	}
	delete(m.lanes, l)
	return false
}

func (m *model) withdraw(j *modelJob) {
	for s := range stages {
		if m.leave(j, s) {
			m.balance(m.laneOf(j, s))
		}
	}
}

// pass counts one more that takes room at its limits, or one less.
func (m *model) pass(client, key string, by int) {
	limits := []string{"p", "c" + client}
	if key != "" {
		limits = append(limits, "k"+key)
	}
	for _, g := range limits {
		m.used[g] += by
		m.rebalance(g)
	}
}

// inOrder is the lanes of which something holds, in the order in which they began.
func (m *model) inOrder(holds func(modelLane) bool) (lanes []modelLane) {
	for l := range m.lanes {
		if holds(l) {
			lanes = append(lanes, l)
		}
	}
	slices.SortFunc(lanes, func(a, b modelLane) int { return cmp.Compare(m.lanes[a], m.lanes[b]) })
	return lanes
}

func (m *model) rebalance(limit string) {
	if m.paused {
		return
	}
	type opened struct {
		*modelJob
		stage int
	}
	var next []opened
	for _, l := range m.inOrder(func(l modelLane) bool { return slices.Contains(m.limitsAt(l), limit) }) {
		for _, j := range m.open(l) {
			next = append(next, opened{j, l.stage})
		}
	}
	slices.SortFunc(next, func(a, b opened) int { return jobOrder(a.modelJob, b.modelJob) })
	for _, o := range next {
		if o.at[o.stage] == open && o.place == limited {
			m.through(o.modelJob, o.stage+1)
		}
	}
}

// change sends all jobs through the limits again, as their limits have changed.
func (m *model) change(limits func()) {
	all := m.those(func(*modelJob) bool { return true })
	m.paused = true
	limits()
	for _, j := range all {
		w := j.worker
		m.unlink(j)
		m.withdraw(j)
		if w != nil {
			m.stir(w)
		}
	}
	for _, j := range all {
		m.through(j, 0)
	}
	m.resume()
}

func (m *model) resume() {
	m.paused = false
	for _, l := range m.inOrder(func(modelLane) bool { return true }) {
		m.balance(l)
	}
	waited := slices.Clone(m.workers)
	slices.SortFunc(waited, func(a, b *modelWorker) int { return cmp.Or(cmp.Compare(a.since, b.since), cmp.Compare(a.Name, b.Name)) })
	for _, w := range waited {
		m.stir(w)
	}
	m.run()
}

func (m *model) queue(j *modelJob) {
	m.notice(j.Need)
	m.jobs = append(m.jobs, j)
	m.enter(j)
	m.run()
}

// cancel is for a job that waits.
func (m *model) cancel(id fsm.JobID) {
	j := m.remove(id)
	if j == nil {
		return
	}
	w := j.worker
	m.unlink(j)
	m.withdraw(j)
	m.untrade(j)
	if w != nil {
		m.stir(w)
	}
	m.run()
}

// hold is for a grant that became a lease.
func (m *model) hold(l Lease) {
	held := &modelLease{Lease: l, worker: m.find(l.Worker), takes: m.costs.Uncached}
	if j := m.onWay[l.Job]; j != nil {
		held.fillsFor = j.fillsFor
	}
	if l.Cached {
		held.takes = m.costs.Cached
	}
	m.leases[l.ID] = held
	if !l.Cached {
		m.making[warmth{l.Hint, l.Worker}] = held
	}
	m.pass(l.Client, l.Key, 1)
	m.stir(held.worker)
	m.run()
}

func (m *model) release(id fsm.LeaseID) {
	l := m.leases[id]
	delete(m.leases, id)
	if made := (warmth{l.Hint, l.Worker}); m.making[made] == l {
		delete(m.making, made)
	}
	m.pass(l.Client, l.Key, -1)
	m.stir(l.worker)
	m.run()
}

func (m *model) settle(id fsm.JobID, waits bool) {
	j := m.onWay[id]
	delete(m.onWay, id)
	w := j.worker
	if j.fillsFor != 0 {
		w.filling -= j.Need.slots()
	}
	m.pass(j.Client, j.Concurrency, -1)
	w.pending -= j.Need.slots()
	i := slices.Index(m.warming, warmth{j.Hint, w.Name})
	m.warming = slices.Delete(m.warming, i, i+1)
	m.stir(w)
	m.untrade(j)
	if waits {
		again := newModelJob(j.Job)
		again.passed = j.passed
		m.jobs = append(m.jobs, again)
		m.enter(again)
	}
	m.run()
}

func (m *model) setInactive(w *modelWorker, why string) {
	if w.Inactive == why {
		return
	}
	was := w.Inactive
	w.Inactive = why
	m.review()
	if why == "" {
		m.stir(w)
	} else if was == "" {
		m.disperse(w)
	}
	m.run()
}

func (m *model) disperse(w *modelWorker) {
	w.idle, w.since = false, 0
	back := m.those(func(j *modelJob) bool { return j.worker == w })
	for _, j := range back {
		m.unlink(j)
	}
	for _, j := range back {
		if j.place == nowhere {
			m.arrive(j)
			m.run()
		}
	}
}
