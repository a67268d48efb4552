package plan

import "slices"

// WaitingSlots returns the slots of the waiting jobs that would start if the pool had more workers
// like the connected ones. It leaves out jobs that a limit holds back, and jobs that no connected
// worker could run. If no worker is connected, it cannot tell which jobs could run, and counts them
// all.
func (p *Pool) WaitingSlots() (slots int) {
	hasWorkers := false
	for _, w := range p.workers {
		hasWorkers = hasWorkers || w.connected
	}
	counted := map[*class]int{} // slots per job, for each class that counts
	for _, c := range p.classes {
		if c.jobs > 0 && (!hasWorkers || p.hasWorkerFor(c)) {
			counted[c] = p.typicalSlots(c)
			slots += counted[c] * (c.waiting.Len() + c.awaitingSlots.Len() + c.reserved.Len())
		}
	}
	taken := map[*limit]int{}
	slots -= p.limits.slotsOverLimits(counted, taken)
	return slots + p.limits.slotsBehindKeys(counted, taken)
}

func (p *Pool) hasWorkerFor(c *class) bool {
	for _, w := range p.workers {
		if w.connected && c.couldRun(w) {
			return true
		}
	}
	return false
}

// slotsOverLimits returns the slots of admitted jobs that could not all start. Each admission queue admits as
// many jobs as its limits have room for, but several admission queues may share a limit.
func (t *limitTable) slotsOverLimits(counted map[*class]int, taken map[*limit]int) (slots int) {
	for _, q := range t.queuesInOrder() {
		q.admitted.Scan(func(j *job) bool {
			isLastQueue := q.stage == limitStage || j.admissionQueues[limitStage] == nil
			isPlaced := j.place != limited && j.place != granted
			if counted[j.class] == 0 || !isLastQueue || !isPlaced {
				return true
			}
			limits := q.limits
			if first := j.admissionQueues[keyStage]; first != nil && first != q {
				limits = slices.Concat(first.limits, limits)
			}
			if !takeFromLimits(limits, taken) {
				slots += counted[j.class]
			}
			return true
		})
	}
	return slots
}

// slotsBehindKeys returns the slots of jobs that wait only for earlier jobs with the same
// concurrency key to start.
func (t *limitTable) slotsBehindKeys(counted map[*class]int, taken map[*limit]int) (slots int) {
	for _, q := range t.queuesInOrder() {
		if q.stage != keyStage || counted[q.class] == 0 {
			continue
		}
		limits := []*limit{q.limits[0], t.pool, t.clientLimit(q.client)}
		q.blocked.Scan(func(j *job) bool {
			if !takeFromLimits(limits, taken) {
				return false
			}
			slots += counted[j.class]
			return true
		})
	}
	return slots
}

// takeFromLimits counts one more job in taken if all the limits have room, and reports whether they had.
func takeFromLimits(limits []*limit, taken map[*limit]int) bool {
	if slices.ContainsFunc(limits, func(g *limit) bool { return taken[g] >= g.free() }) {
		return false
	}
	for _, g := range limits {
		taken[g]++
	}
	return true
}

// LeasedSlots returns the slots of the running jobs.
func (p *Pool) LeasedSlots() (slots int) {
	for _, l := range p.leases {
		slots += l.slots
	}
	return slots
}
