package plan

import "github.com/weirbuild/weir/fsm"

// Queue adds a waiting job. A job that the pool already knows is left unchanged. A granted job may
// be queued again before ResolveGrant is called for it, if its lease has already ended.
func (p *Pool) Queue(j Job) {
	if r := p.addJob(j); r != nil {
		p.admitJob(r)
		p.endRetryWait(j.ID)
		p.matchWorkers()
	}
}

func (p *Pool) addJob(j Job) *job {
	if known, ok := p.jobs[j.ID]; ok {
		if known.place == granted {
			again := j
			known.requeued = &again
		}
		return nil
	}
	r := &job{
		id:             j.ID,
		urgent:         j.Urgent,
		fairStart:      p.rule.placeOf(j.FairStart),
		stateFairStart: j.FairStart,
		client:         j.Client,
		hint:           j.Hint,
		class:          p.classOf(p.needOf(j)),
		queuedAt:       p.fromClusterTime(j.QueuedAt),
		waitLimit:      j.WaitLimit,
		priority:       j.Priority,
		key:            j.Concurrency,
		keyMax:         int(j.AtMost),
		goesFirst:      j.GoesFirst,
		roomOn:         j.RoomOn,
		movedFrom:      j.MovedFrom,
		branch:         j.Branch,
		request:        j.Need.Request,
		usage:          p.usages.getOrAdd(j.Client, p.now),
	}
	r.updateRank()
	r.usage.jobs.Load(r)
	if r.class.interactive {
		p.interactive[j.ID] = r
	}
	if r.class.avoidsHandBack {
		p.avoidingHandBack.Set(r)
	}
	if len(r.class.lackedAccess) > 0 {
		p.unreadyWaits[j.ID] = unreadyWait{spent: j.unreadyWaitSpent}
	}
	p.countPriority(r)
	lost := p.lostOrFailed(j)
	if len(lost) > 0 {
		p.lost[j.ID] = lost
	}
	r.class.jobs++
	p.jobs[j.ID] = r
	p.queued++
	return r
}

// Remove removes a job that no longer waits. A granted job stays until ResolveGrant.
func (p *Pool) Remove(id fsm.JobID) {
	p.removeJob(id)
	p.matchWorkers()
}

func (p *Pool) removeJob(id fsm.JobID) {
	p.endRetryWait(id)
	j, ok := p.jobs[id]
	if !ok {
		return
	}
	if j.place == granted {
		j.requeued = nil
		return
	}
	w := j.worker
	p.unlinkJob(j)
	p.leaveAdmissionQueues(j)
	p.forgetJob(j)
	if w != nil {
		p.requeueWorker(w)
	}
}

func (p *Pool) forgetJob(j *job) {
	j.undoTrade()
	j.class.jobs--
	j.usage.jobs.Delete(j)
	p.avoidingHandBack.Delete(j)
	delete(p.unreadyWaits, j.id)
	delete(p.interactive, j.id)
	delete(p.jobs, j.id)
	delete(p.lost, j.id)
	p.queued--
	p.uncountPriority(j)
}

func (p *Pool) countPriority(j *job) {
	if j.rank > 0 {
		p.prioritized++
	}
}

func (p *Pool) uncountPriority(j *job) {
	if j.rank > 0 {
		p.prioritized--
	}
}

// addToBacklog puts a job into the backlog.
func (p *Pool) addToBacklog(j *job) {
	j.place = waiting
	j.class.waiting.add(j)
	if j.passedOverAt != 0 {
		p.slotReservations.passedOver.Set(j)
	}
	if j.rank > 0 {
		j.class.prioritized.Set(j)
	}
}

// unlinkJob removes a job from the queue in which it waits.
func (p *Pool) unlinkJob(j *job) {
	switch j.place {
	case waiting:
		j.class.waiting.remove(j)
		j.class.prioritized.Delete(j)
		p.slotReservations.passedOver.Delete(j)
	case awaitingSlots:
		j.class.awaitingSlots.Delete(j)
		p.slotReservations.releaseReservation(j.worker)
	case reserved:
		if j.worker.wideJob == j {
			p.slotReservations.releaseReservation(j.worker)
		}
		j.worker.reserved.Delete(j)
		j.worker.prioritized.Delete(j)
		j.class.reserved.Delete(j)
		p.clearDeadlines(j)
		p.addLoad(j.worker, -j.cost)
		p.reserved--
	case awaiting:
		delete(j.awaited.jobs, j.id)
		j.awaited = nil
	}
	j.place = nowhere
	j.worker = nil
	j.cost = 0
}
