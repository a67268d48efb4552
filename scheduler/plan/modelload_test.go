package plan

import (
	"cmp"
	"math"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// modelUsage is what the model remembers of a client. The slots that the client holds are not
// stored, but counted each time.
type modelUsage struct {
	no, lastStart int
	recent        float64
	asOf          int64
	byLabels      []*labelUsage // the model does not use their field held
}

func (m *model) heldOn(part *labelUsage) (slots int) {
	for _, l := range m.leases {
		if l.part == part {
			slots += int(l.Slots)
		}
	}
	return slots
}

// partFor returns the part of a client's usage that is on workers with these labels.
func (u *modelUsage) partFor(labels []fsm.Label) *labelUsage {
	hasLabels := func(part *labelUsage) bool { return slices.Equal(part.labels, labels) }
	if !slices.ContainsFunc(u.byLabels, hasLabels) {
		u.byLabels = append(u.byLabels, &labelUsage{labels: labels})
	}
	return u.byLabels[slices.IndexFunc(u.byLabels, hasLabels)]
}

// loadFor returns the load of a job's client on the workers that have the labels of a need.
func (m *model) loadFor(j *modelJob, n Need) float64 {
	load := m.loadOf(j.Client)
	for _, part := range m.usages[j.Client].byLabels {
		if slices.ContainsFunc(n.Labels, func(l fsm.Label) bool { return !slices.Contains(part.labels, l) }) {
			load -= (float64(m.heldOn(part)) + recentWeight*part.recent) / cmp.Or(m.rates[j.Client], 1)
		}
	}
	return load
}

// passTurn returns the job that a worker takes when it is j's turn.
func (m *model) passTurn(w *modelWorker, j *modelJob) *modelJob {
	if j == nil || j.Urgent || j.place != waiting || len(j.Need.Labels) == 0 {
		return j
	}
	best := j
	for _, o := range m.classHeads(w, true) {
		competes := o.Need.slotsNeeded() <= m.free(w) && len(o.Need.Labels) > 0 && m.loadFor(o, o.Need) <= m.loadFor(j, o.Need)
		if competes && m.loadFor(o, j.Need) < m.loadFor(best, j.Need) {
			best = o
		}
	}
	return best
}

func (m *model) heldBy(client string) (slots int) {
	for _, l := range m.leases {
		if l.Client == client {
			slots += int(l.Slots)
		}
	}
	for _, j := range m.onWay {
		if j.Client == client && j.isCounted {
			slots += j.Need.slotsNeeded()
		}
	}
	return slots
}

func (m *model) usageOf(client string) *modelUsage {
	if m.usages[client] == nil {
		m.usageNo++
		m.usages[client] = &modelUsage{no: m.usageNo, asOf: m.now}
	}
	return m.usages[client]
}

// ageUsage is called before the slots that a client holds change.
func (m *model) ageUsage(client string) {
	u := m.usageOf(client)
	kept := math.Exp2(-float64(m.now-u.asOf) / usageHalfLife)
	for _, part := range u.byLabels {
		part.recent = part.recent*kept + float64(m.heldOn(part))*(1-kept)
	}
	u.recent, u.asOf = u.recent*kept+float64(m.heldBy(client))*(1-kept), m.now
}

func (m *model) noteStart(client string) {
	m.ageUsage(client)
	m.starts++
	m.usages[client].lastStart = m.starts
}

func (m *model) ageUsages() {
	if m.now-m.aged < ageInterval {
		return
	}
	m.aged = m.now
	for client, u := range m.usages {
		m.ageUsage(client)
		u.byLabels = slices.DeleteFunc(u.byLabels, func(part *labelUsage) bool { return m.heldOn(part) == 0 && part.recent < negligibleUsage })
		hasJobs := m.heldBy(client) > 0 || slices.ContainsFunc(m.jobs, func(j *modelJob) bool { return j.Client == client })
		if !hasJobs && u.recent < negligibleUsage {
			delete(m.usages, client)
		}
	}
}

func (m *model) loadOf(client string) float64 {
	slots := m.heldBy(client)
	for _, w := range m.workers {
		if w.wide != nil && w.wide.Client == client {
			slots += (1 + recentWeight) * w.wide.Need.slotsNeeded()
		}
	}
	return (float64(slots) + recentWeight*m.usages[client].recent) / cmp.Or(m.rates[client], 1)
}

// turnOrder is the order in which the pool's rule starts jobs.
func (m *model) turnOrder(a, b *modelJob) int {
	switch {
	case !m.policy.ByLoad:
		return jobOrder(a, b)
	case a.Urgent != b.Urgent || a.Client == b.Client:
		return clientOrder(a, b)
	}
	ua, ub := m.usages[a.Client], m.usages[b.Client]
	return cmp.Or(cmp.Compare(m.loadOf(a.Client), m.loadOf(b.Client)), cmp.Compare(ua.lastStart, ub.lastStart), cmp.Compare(ua.no, ub.no))
}

func (m *model) overtakesWideJob(j, wide *modelJob) bool {
	if m.policy.ByLoad {
		return j.Urgent && !wide.Urgent
	}
	return jobOrder(j, wide) < 0
}

// classHeads returns the backlog's next job of each class that fits a worker; with perClient, that of
// each class and client.
func (m *model) classHeads(w *modelWorker, perClient bool) (heads []*modelJob) {
	all := m.jobsWhere(func(j *modelJob) bool { return j.place == waiting && m.fits(w, j.Need) })
	slices.SortFunc(all, m.turnOrder)
	for _, j := range all {
		isBehind := func(o *modelJob) bool {
			return o.Need.classKey() == j.Need.classKey() && (!perClient || o.Client == j.Client)
		}
		if !slices.ContainsFunc(heads, isBehind) {
			heads = append(heads, j)
		}
	}
	return heads
}

// nextByLoad chooses between a worker's own queue and the backlog.
func (m *model) nextByLoad(w *modelWorker) *modelJob {
	free, queue := m.free(w), m.reservedFor(w)
	prioritized := slices.DeleteFunc(slices.Clone(queue), func(j *modelJob) bool { return j.rank() == 0 })
	slices.SortFunc(prioritized, func(a, b *modelJob) int { return cmp.Or(cmp.Compare(a.Client, b.Client), clientOrder(a, b)) })
	var own *modelJob
	for _, j := range slices.Concat(prioritized, queue) {
		if (own == nil || m.turnOrder(j, own) < 0) && !m.awaitsCacheBuild(w, j) && (j.Need.slotsNeeded() <= free || m.mayReserveSlots(j)) {
			own = j
		}
	}
	j := m.backlogHead(w, func(*modelJob) bool { return true })
	if j != nil && j.place == waiting && j.Need.slotsNeeded() > free && !m.mayReserveSlots(j) {
		j = m.backlogHead(w, func(j *modelJob) bool { return j.Need.slotsNeeded() <= free })
	}
	j = m.passTurn(w, j)
	switch {
	case own == nil || j == nil:
		return cmp.Or(own, j, firstMatchingInModel(queue, func(j *modelJob) bool { return j.Need.slotsNeeded() <= free }))
	case own.Client == j.Client && own.Urgent == j.Urgent && own.rank() == j.rank(), m.turnOrder(own, j) < 0:
		return own
	}
	return j
}

// placeOf returns the time that orders a job under the pool's rule.
func (m *model) placeOf(j *modelJob) int64 {
	if m.policy.ByLoad {
		return 0
	}
	return j.stateFairStart
}

// addJob makes a job known to the model.
func (m *model) addJob(j *modelJob) {
	m.usageOf(j.Client)
	j.FairStart = m.placeOf(j)
	m.jobs = append(m.jobs, j)
}

// original returns the job as it is in the state.
func (j *modelJob) original() Job {
	original := j.Job
	original.FairStart = j.stateFairStart
	return original
}

// applyRule gives all jobs their places after the rule has changed.
func (m *model) applyRule() {
	for _, j := range m.jobs {
		j.traded, j.FairStart = nil, m.placeOf(j)
	}
	for _, j := range m.onWay {
		j.traded, j.FairStart = nil, m.placeOf(j)
	}
}
