package plan

// This file lets an interactive job, such as a command of weir exec, go before its client's other jobs,
// even if it cannot use the slot that one of those jobs has just freed. Jobs that are subject to a limit on
// running jobs wait in admission queues, which admit only as many jobs as the limit has room for.

// roomIn returns how many jobs an admission queue of the limit stage may admit. Under the load rule, it keeps
// one place in the client's limit free for each interactive job that outranks the admission queue's jobs.
// Otherwise the admission queue's jobs would keep using up the limit while the interactive job waits for a
// particular worker. Under OCluster's rule the admission queue's jobs must stay in the backlog, since the
// interactive job gets its turn only by trading places with them.
func (p *Pool) roomIn(q *admissionQueue) int {
	room := q.freeCapacity()
	client := p.limits.clients[q.client]
	yieldsToInteractive := p.policy.ByLoad && len(p.interactive) > 0 && !q.class.interactive
	hasClientLimit := client != nil && client.max != 0
	if !yieldsToInteractive || !hasClientLimit {
		return room
	}
	left := client.free()
	client.admissionQueues.Scan(func(o *admissionQueue) bool {
		if o.class.interactive && o.class.isRunnable && o.firstJob().outranks(q.firstJob()) {
			left -= o.admitted.Len() + o.blocked.Len()
		}
		return true
	})
	return min(room, max(left, 0))
}

// hasInteractiveAtLimit reports whether a client has waiting interactive jobs that are subject to its
// limit on running jobs.
func (p *Pool) hasInteractiveAtLimit(client string) (has bool) {
	if own, ok := p.limits.clients[client]; ok && len(p.interactive) > 0 {
		own.admissionQueues.Scan(func(q *admissionQueue) bool {
			has = q.class.interactive
			return !has
		})
	}
	return has
}

// rebalanceForInteractive admits or blocks a client's jobs again, after its waiting interactive jobs
// have changed. See roomIn.
func (p *Pool) rebalanceForInteractive(client string) {
	if own, ok := p.limits.clients[client]; ok {
		p.rebalanceLimit(own)
	}
}

// isOnlyInteractiveJob reports whether j is its client's only interactive job, and has no priority. Under
// OCluster's rule such a job goes first without trading places, since a trade would send the
// client's oldest job to the end of the queue. Several interactive jobs do trade places, or a
// client could use any number of them to overtake all other clients.
func (p *Pool) isOnlyInteractiveJob(j *job) bool {
	if !j.goesFirst || j.priority > 0 || j.usage.interactive > 0 {
		return false
	}
	for _, other := range p.interactive { // the order does not matter
		if other != j && other.client == j.client {
			return false
		}
	}
	return true
}
