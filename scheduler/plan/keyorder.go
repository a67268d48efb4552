package plan

import (
	"maps"
	"slices"

	"github.com/weirbuild/weir/fsm"
)

// Jobs with the same concurrency key start in the order of keyLess, whatever their clients and
// classes. The key therefore admits one job at a time, and admits the next when the previous has
// been granted. A job does not block the others if it cannot start anyway, because no worker can
// run it or its client is at its limit.

// reconnectGrace is how long, in ms, a worker still counts as able to run a job after a disconnect
// or a change of leader. Otherwise the order in which workers reconnect would decide the order of
// the jobs with one concurrency key.
const reconnectGrace = 15_000

// keyLess is the order of the jobs with one concurrency key: urgent jobs first, then by priority,
// then in order of submission.
func keyLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.priority != b.priority:
		return a.priority > b.priority
	}
	return a.id < b.id
}

// firstJob returns the first job of a lane, admitted or not.
func (l *lane) firstJob() *job {
	admitted := minItem(l.admitted)
	blocked := minItem(l.blocked)
	if admitted == nil || (blocked != nil && l.blocked.Less(blocked, admitted)) {
		return blocked
	}
	return admitted
}

// updateKeyLanes admits the next job of a concurrency key, and returns the newly admitted jobs. A
// stalled lane (see isStalled) also admits its first job. That job then waits at the later stage
// that really holds it up, so that its explanation gives the right reason.
func (p *Pool) updateKeyLanes(key *limit) (next []*job) {
	lanes := key.lanes.Items()
	turn := p.limits.nextKeyLane(key)
	isBlocked := func(l *lane) bool { return l.client != turn.client && !p.limits.isStalled(l) }
	if turn != nil && !turn.firstJob().blocksOthers && slices.ContainsFunc(lanes, isBlocked) {
		p.promoteBlocker(turn)
	}
	for _, l := range lanes {
		room := 0
		if l == turn || p.limits.isStalled(l) {
			room = min(key.free(), 1)
		}
		next = append(next, p.updateAdmitted(l, room)...)
	}
	return next
}

// promoteBlocker ranks the first job of a concurrency key's lane before its client's other jobs.
// Otherwise other clients that wait for the key would have to wait for that client's whole batch.
// Afterwards the lane must admit the job again.
func (p *Pool) promoteBlocker(l *lane) {
	j := l.firstJob()
	p.updateAdmitted(l, 0)
	j.undoTrade()
	j.usage.jobs.Delete(j)
	p.uncountPriority(j)
	j.blocksOthers = true
	j.updateRank()
	p.countPriority(j)
	j.usage.jobs.Set(j)
}

// nextKeyLane returns the lane with the concurrency key's next job. It returns nil if there is
// none, or if earlier jobs that are in back-off need all of the key's remaining capacity.
func (t *limitTable) nextKeyLane(key *limit) (next *lane) {
	key.lanes.Scan(func(l *lane) bool {
		if !t.isStalled(l) && (next == nil || keyLess(l.firstJob(), next.firstJob())) {
			next = l
		}
		return true
	})
	if next == nil {
		return nil
	}
	earlier := 0
	for _, j := range key.retrying {
		if keyLess(j, next.firstJob()) {
			earlier++
		}
	}
	if earlier >= key.free() {
		return nil
	}
	return next
}

// isStalled reports whether the jobs of a key's lane could not start even if it were their turn.
func (t *limitTable) isStalled(l *lane) bool {
	client, ok := t.clients[l.client]
	return !l.class.isRunnable || (ok && client.free() == 0)
}

// rebalanceKeys finds the next job of each concurrency key again, after lanes have become stalled
// or are no longer stalled.
func (p *Pool) rebalanceKeys() {
	var contested []string
	for name, key := range p.limits.keys {
		if key.lanes.Len()+len(key.retrying) > 1 {
			contested = append(contested, name)
		}
	}
	slices.Sort(contested)
	for _, name := range contested {
		p.rebalanceLimit(p.limits.keys[name])
	}
}

// trackRunnable keeps a class's isRunnable up to date from now on.
func (p *Pool) trackRunnable(c *class) {
	if !c.tracksRunnable {
		c.isRunnable = p.isRunnable(c)
		c.tracksRunnable = true
	}
}

func (p *Pool) isRunnable(c *class) bool {
	for _, w := range p.workers {
		if w.isActive() && c.couldRun(w) {
			return true
		}
	}
	for _, a := range p.absent {
		if c.mightRunOn(a.record) {
			return true
		}
	}
	return false
}

// updateRunnable is called when workers have started or stopped taking jobs, before any gets a job.
func (p *Pool) updateRunnable() {
	hasChanged := false
	for _, c := range p.classes {
		if c.tracksRunnable && c.isRunnable != p.isRunnable(c) {
			c.isRunnable = !c.isRunnable
			hasChanged = true
		}
	}
	if !hasChanged {
		return
	}
	p.rebalanceKeys()
	for _, id := range slices.Sorted(maps.Keys(p.interactive)) {
		p.rebalanceForInteractive(p.interactive[id].client)
	}
}

func (p *Pool) awaitWorker(record *fsm.Worker) {
	p.absent[record.Name] = absence{record, p.now + reconnectGrace}
}

// awaitRetry keeps a job's place at its concurrency key from the end of an attempt until the job is
// queued again or removed. Otherwise a later job would run during its back-off.
func (p *Pool) awaitRetry(j *fsm.Job) {
	if _, ok := p.limits.retrying[j.ID]; ok || j.Concurrency == "" {
		return
	}
	key := p.limits.updateKeyLimit(j.Concurrency, int(j.AtMost))
	key.retrying = append(key.retrying, &job{id: j.ID, urgent: j.Urgent, priority: j.Priority})
	p.limits.retrying[j.ID] = j.Concurrency
	p.rebalanceLimit(key)
}

// endRetryWait undoes awaitRetry, if that was called for the job.
func (p *Pool) endRetryWait(id fsm.JobID) {
	name, ok := p.limits.retrying[id]
	if !ok {
		return
	}
	delete(p.limits.retrying, id)
	key := p.limits.keys[name]
	key.retrying = slices.DeleteFunc(key.retrying, func(j *job) bool { return j.id == id })
	p.rebalanceLimit(key)
	p.limits.dropUnused("", name)
}
