package plan

import "github.com/weirbuild/weir/fsm"

// A grant is the planner's decision that a worker runs a job. It takes effect only once the state has
// applied it and made a lease, and the state may refuse it. Meanwhile the grant is pending: it occupies its
// slots and counts against limits, so that no other decision uses them. grantJob makes a grant, TakeGrants
// hands it out, and ResolveGrant ends it. Suggest and Withdraw do the same for a job that is still being
// submitted.

// grantJob decides that the worker runs the job.
func (p *Pool) grantJob(w *worker, j *job) {
	reservingWorker := j.worker
	j.occupancy = j.class.occupancyOn(w)

	// The worker may be reserving slots for another job that needs several (its wideJob). Unless j may
	// overtake that job or gets an extra slot, j only fills the reserved slots in the meantime.
	reservesForOther := w.wideJob != nil && w.wideJob != j
	if reservesForOther && !p.rule.overtakesWideJob(j, w.wideJob) && !w.hasExtraSlotsFor(j.class) {
		j.fillsFor = w.wideJob.id
		w.filling += j.occupancy.slots
	}

	// Take the job out of its queues, and count it against its limits.
	p.unlinkJob(j)
	if j.tradedWith != nil && p.isOnlyInteractiveJob(j) {
		j.undoTrade()
	}
	p.usages.countGrant(j, p.now)
	for s := range stages {
		p.limits.leaveQueue(j, s)
	}
	p.adjustUsage(j.client, j.key, j.keyMax, func(g *limit) { g.pending++ })
	if reservingWorker != nil && reservingWorker != w {
		p.requeueWorker(reservingWorker)
	}

	// Record the grant.
	j.place = granted
	j.worker = w
	p.queued--
	p.occupySlots(w, j.hint, j.occupancy)
	p.noteSuspectsTrial(w, j.class)
	g := Grant{Job: j.id, Worker: w.name, RenewalTimeout: j.key != "", Reservation: j.class.reservationOn(w)}
	if other := j.inPlaceOf(); other != nil {
		g.InPlaceOf = other.id
	}
	p.grants = append(p.grants, g)
}

// occupancy is the slots that a grant or suggestion takes on its worker. It is recorded, because
// the worker may reconnect with a different size before the outcome is known.
type occupancy struct {
	slots       int
	mayUseExtra bool
}

func (c *class) occupancyOn(w *worker) occupancy {
	return occupancy{slots: c.slotsOn(w), mayUseExtra: c.mayUseExtraSlotsOf(w)}
}

// occupySlots takes slots for a decision whose outcome is not known yet. The worker counts as having
// the hint's cache at once.
func (p *Pool) occupySlots(w *worker, hint string, taken occupancy) {
	w.pending += taken.slots
	if taken.mayUseExtra {
		w.pendingInteractive += taken.slots
		w.lastInteractive = p.usages.countStart()
	}
	w.idleTurn = 0
	if w.awaitsTrial {
		p.beginTrial(w)
	}
	p.pendingCaches.addGrant(w, hint)
}

func (p *Pool) vacateSlots(w *worker, hint string, taken occupancy) {
	w.pending -= taken.slots
	if taken.mayUseExtra {
		w.pendingInteractive -= taken.slots
		p.mayFillExtraSlot = true
	}
	p.pendingCaches.removeGrant(w, hint)
	p.forgetIfGone(w)
	p.requeueWorker(w)
}

// TakeGrants returns the decisions since the last call. Each holds its slots until ResolveGrant.
func (p *Pool) TakeGrants() []Grant {
	grants := p.grants
	p.grants = nil
	return grants
}

// ResolveGrant ends a pending grant once its outcome is known. If the job got a lease, call
// AddLease first. Otherwise pass waits as true to return the job to its place in the backlog.
func (p *Pool) ResolveGrant(id fsm.JobID, waits bool) {
	j, ok := p.jobs[id]
	if !ok || j.place != granted {
		return
	}
	w := j.worker
	if j.fillsFor != 0 {
		w.filling -= j.occupancy.slots
	}
	j.place = nowhere
	j.worker = nil
	p.queued++
	p.usages.uncountGrant(j, p.now)
	p.adjustUsage(j.client, j.key, j.keyMax, func(g *limit) { g.pending-- })
	p.vacateSlots(w, j.hint, j.occupancy)

	// The job returns if its lease has already ended and it was queued again, or if it got no lease. In the
	// second case, its waits go on where they were.
	back := j.requeued
	if back == nil && waits {
		back = p.originalJob(j)
	}
	p.forgetJob(j)
	if back != nil {
		r := p.addJob(*back)
		if waits {
			r.passedOverAt = j.passedOverAt
			r.reservedAt = j.reservedAt
			r.fullPoolDeadline = j.fullPoolDeadline
		}
		p.admitJob(r)
		p.endRetryWait(id)
	}
	p.matchWorkers()
}

// Suggestion is the planner's decision for a job that is being submitted: either a worker to grant
// it to in the same Raft command, or no worker.
type Suggestion struct {
	worker    *worker
	hint      string
	class     *class
	client    string
	occupancy occupancy
}

// Worker returns the worker to grant the job to, or "".
func (s *Suggestion) Worker() string {
	if s.worker == nil {
		return ""
	}
	return s.worker.name
}

// Suggest picks a worker for a job that is being submitted, as if the job were queued now. It names
// a worker only if the job would start at once, and if enough slots remain for all earlier submits
// in flight that have no worker. The suggestion occupies its slots until Withdraw.
func (p *Pool) Suggest(j Job) *Suggestion {
	s := &Suggestion{hint: j.Hint, class: p.classOf(p.needOf(j)), client: j.Client}
	s.worker = p.suggestWorker(j, s.class)
	if s.worker == nil {
		p.unplaced += s.class.slots
		return s
	}
	p.unmarkIdle(s.worker)
	s.occupancy = s.class.occupancyOn(s.worker)
	p.occupySlots(s.worker, s.hint, s.occupancy)
	p.noteSuspectsTrial(s.worker, s.class)
	p.adjustUsage(s.client, "", 0, func(g *limit) { g.pending++ })
	p.requeueWorker(s.worker)
	p.matchWorkers()
	return s
}

// suggestWorker returns an idle worker that could start the job at once, or nil. Jobs that ask for
// memory always go through the queue, because a submit cannot carry a reservation.
func (p *Pool) suggestWorker(j Job, c *class) *worker {
	if c.asksForMemory() || !p.limitsAllow(j, c) || c.free-p.unplaced < c.slots {
		return nil
	}
	lost := p.lostOrFailed(j)
	w, _ := p.preferredWorker(j.Client, j.Hint, c, lost)
	if p.findExpectedWorker(j.Client, j.Hint, c, lost, w) != nil {
		return nil
	}
	if w != nil {
		if w.idle && w.idleFree >= c.slots {
			return w
		}
		return nil
	}
	return longestIdleBesides(c.idleReady, p.lastResorts(j.Hint, lost))
}

// limitsAllow reports whether all limits would let a new job start. The client's waiting jobs of
// the same class go first. A job with a concurrency key always goes through the queue, since the
// planner may not have heard yet of an earlier job with that key.
func (p *Pool) limitsAllow(j Job, c *class) bool {
	defer p.limits.dropUnused(j.Client, "")
	if j.Concurrency != "" || p.limits.pool.free() == 0 {
		return false
	}
	if p.limits.clientLimit(j.Client).free() == 0 || p.hasInteractiveAtLimit(j.Client) {
		return false
	}
	q := p.limits.admissionQueues[admissionKey{limitStage, c, j.Client, ""}]
	return q == nil || q.admitted.Len() < q.freeCapacity()
}

// Withdraw ends a suggestion once the outcome of its submit is known. If the job got a lease, call
// AddLease first.
func (p *Pool) Withdraw(s *Suggestion) {
	if s.worker == nil {
		p.unplaced -= s.class.slots
		return
	}
	p.adjustUsage(s.client, "", 0, func(g *limit) { g.pending-- })
	p.vacateSlots(s.worker, s.hint, s.occupancy)
	p.matchWorkers()
}
