package plan

// In this file, a command is an interactive job. It goes before its client's other jobs, even if it
// cannot use the slot that one of those jobs has just freed.

// roomIn returns how many jobs a lane of the limit stage may admit. Under the load rule, it keeps
// one place in the client's limit free for each interactive job that outranks the lane's jobs.
// Otherwise the lane's jobs would keep using up the limit while the interactive job waits for a
// particular worker. Under OCluster's rule the lane's jobs must stay in the backlog, since the
// interactive job gets its turn only by trading places with them.
func (p *Pool) roomIn(l *lane) int {
	room := l.freeCapacity()
	client := p.limits.clients[l.client]
	yieldsToInteractive := p.policy.ByLoad && len(p.interactive) > 0 && !l.class.interactive
	hasClientLimit := client != nil && client.max != 0
	if !yieldsToInteractive || !hasClientLimit {
		return room
	}
	left := client.free()
	client.lanes.Scan(func(o *lane) bool {
		if o.class.interactive && o.class.isRunnable && o.firstJob().outranks(l.firstJob()) {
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
		own.lanes.Scan(func(l *lane) bool {
			has = l.class.interactive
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
