package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// grantJob decides that the worker runs the job.
func (p *Pool) grantJob(w *worker, j *job) {
	claimant := j.worker
	if w.claim != nil && backlogLess(w.claim, j) {
		j.fillsFor = w.claim.id
		w.filling += j.slots()
	}
	p.unlinkJob(j)
	for s := range stages {
		p.leaveLane(j, s)
	}
	p.adjustUsage(j.client, j.key, j.keyMax, func(g *limit) { g.pending++ })
	if claimant != nil && claimant != w {
		p.requeueWorker(claimant)
	}
	j.place, j.worker = granted, w
	p.queued--
	p.occupySlots(w, j.hint, j.slots())
	g := Grant{Job: j.id, Worker: w.name, RenewalTimeout: j.key != ""}
	if other := j.inPlaceOf(); other != nil {
		g.InPlaceOf = other.id
	}
	p.grants = append(p.grants, g)
}

// occupySlots takes slots for a decision whose outcome is not known yet. The worker counts as having
// the hint's cache at once.
func (p *Pool) occupySlots(w *worker, hint string, slots int) {
	w.pending += slots
	w.idleTurn = 0
	if hint != "" {
		p.warming[hint] = append(p.warming[hint], w.name)
	}
}

func (p *Pool) vacateSlots(w *worker, hint string, slots int) {
	w.pending -= slots
	if warm := p.warming[hint]; len(warm) > 1 {
		i := slices.Index(warm, w.name)
		p.warming[hint] = slices.Delete(warm, i, i+1)
	} else {
		delete(p.warming, hint)
	}
	p.forgetIfGone(w)
	p.requeueWorker(w)
}

// TakeGrants returns the decisions since the last call. Each holds its slots until ResolveGrant.
func (p *Pool) TakeGrants() []Grant {
	grants := p.grants
	p.grants = nil
	return grants
}

// ResolveGrant ends a pending grant once its outcome is known. If the job got a lease, call AddLease
// first. Otherwise waits controls whether the job returns to its place in the backlog.
func (p *Pool) ResolveGrant(id fsm.JobID, waits bool) {
	j, ok := p.jobs[id]
	if !ok || j.place != granted {
		return
	}
	w := j.worker
	if j.fillsFor != 0 {
		w.filling -= j.slots()
	}
	j.place, j.worker = nowhere, nil
	p.queued++
	p.adjustUsage(j.client, j.key, j.keyMax, func(g *limit) { g.pending-- })
	p.vacateSlots(w, j.hint, j.slots())
	back := j.requeued
	if back == nil && waits {
		back = p.originalJob(j)
	}
	p.forgetJob(j)
	if back != nil {
		r := p.addJob(*back)
		if waits {
			r.passedOverAt, r.reservedAt = j.passedOverAt, j.reservedAt
		}
		p.admitJob(r)
	}
	p.matchWorkers()
}

// Suggestion is the decision for a job that is being submitted: a grant for the same command,
// or none.
type Suggestion struct {
	worker *worker
	hint   string
	slots  int
	client string
	key    string // concurrency key
	keyMax int
}

// Worker returns the worker to grant the job to, or "".
func (s *Suggestion) Worker() string {
	if s.worker == nil {
		return ""
	}
	return s.worker.name
}

// Suggest decides as if a job with these needs arrived now. It names a worker only if the job
// would start at once, and if enough slots remain for all earlier submits without a worker. The
// decision takes its slots until Withdraw.
func (p *Pool) Suggest(j Job) *Suggestion {
	s := &Suggestion{hint: j.Hint, slots: j.Need.slotsNeeded(), client: j.Client, key: j.Concurrency, keyMax: int(j.AtMost)}
	c := p.classOf(j.Need)
	if s.worker = p.suggestWorker(j, c); s.worker == nil {
		p.unplaced += s.slots
		return s
	}
	p.unmarkIdle(s.worker)
	p.occupySlots(s.worker, s.hint, s.slots)
	p.adjustUsage(s.client, s.key, s.keyMax, func(g *limit) { g.pending++ })
	p.requeueWorker(s.worker)
	p.matchWorkers()
	return s
}

func (p *Pool) suggestWorker(j Job, c *class) *worker {
	if !p.limitsAllow(j, c) || c.free-p.unplaced < c.slots {
		return nil
	}
	if w, _ := p.preferredWorker(j.Client, j.Hint, c, nil); w != nil {
		if w.idle && w.idleFree >= c.slots {
			return w
		}
		return nil
	}
	return minItem(c.idleReady)
}

// limitsAllow reports whether all limits would let a new job start. The client's other jobs of the
// class go first. The state refuses a job whose limit for its concurrency key differs from the
// current one.
func (p *Pool) limitsAllow(j Job, c *class) bool {
	defer p.dropUnusedLimits(j.Client, j.Concurrency)
	for _, g := range p.limitsOf(j.Client, j.Concurrency, int(j.AtMost)) {
		if g.free() == 0 {
			return false
		}
	}
	for _, k := range []laneKey{{keyStage, c, j.Client, j.Concurrency}, {limitStage, c, j.Client, ""}} {
		if l := p.lanes[k]; l != nil && l.admitted.Len() >= l.freeCapacity() {
			return false
		}
	}
	return j.Concurrency == "" || p.keys[j.Concurrency].max == int(j.AtMost)
}

// Withdraw ends a suggestion once the outcome of its submit is known. If the job got a lease, call
// AddLease first.
func (p *Pool) Withdraw(s *Suggestion) {
	if s.worker == nil {
		p.unplaced -= s.slots
		return
	}
	p.adjustUsage(s.client, s.key, s.keyMax, func(g *limit) { g.pending-- })
	p.vacateSlots(s.worker, s.hint, s.slots)
	p.matchWorkers()
}
