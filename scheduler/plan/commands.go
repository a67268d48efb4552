package plan

// A command is an interactive job. It goes before its client's other jobs, also if it cannot use the slot
// that one of those has just freed.

// roomIn returns how many jobs a lane of the limit stage may admit. Of the client's limit, it leaves a part
// for each command that outranks its jobs. Otherwise they would use up the limit again and again while the
// command waits for a certain worker. Under OCluster's rule they must stay in the backlog, since the
// command gets its turn only by trading places with them.
func (p *Pool) roomIn(l *lane) int {
	room, client := l.freeCapacity(), p.clients[l.client]
	if !p.policy.ByLoad || len(p.interactive) == 0 || l.class.interactive || client == nil || client.max == 0 {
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

// hasCommandsAtLimit reports whether commands of a client wait under its limit.
func (p *Pool) hasCommandsAtLimit(client string) (has bool) {
	if own, ok := p.clients[client]; ok && len(p.interactive) > 0 {
		own.lanes.Scan(func(l *lane) bool {
			has = l.class.interactive
			return !has
		})
	}
	return has
}

// rebalanceForCommands is called when the commands that wait under a client's limit have changed.
func (p *Pool) rebalanceForCommands(client string) {
	if own, ok := p.clients[client]; ok {
		p.rebalanceLimit(own)
	}
}

// isLoneCommand reports whether j is its client's only command, and has no priority. Under OCluster's rule
// such a job trades no places, since that would send its client's oldest job to the end of the queue.
// Several commands do trade, or a client could pass all others with any number of them.
func (p *Pool) isLoneCommand(j *job) bool {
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
