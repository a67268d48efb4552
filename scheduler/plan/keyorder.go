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

// firstJob returns the first job of an admission queue, admitted or not.
func (q *admissionQueue) firstJob() *job {
	admitted := minItem(q.admitted)
	blocked := minItem(q.blocked)
	if admitted == nil || (blocked != nil && q.blocked.Less(blocked, admitted)) {
		return blocked
	}
	return admitted
}

// updateKeyQueues admits the next job of a concurrency key, and returns the newly admitted jobs. A
// stalled admission queue (see isStalled) also admits its first job. That job then waits at the later stage
// that really holds it up, so that its explanation gives the right reason.
func (p *Pool) updateKeyQueues(key *limit) (next []*job) {
	admissionQueues := key.admissionQueues.Items()
	turn := p.limits.nextKeyQueue(key)
	isBlocked := func(q *admissionQueue) bool { return q.client != turn.client && !p.limits.isStalled(q) }
	if turn != nil && !turn.firstJob().blocksOthers && slices.ContainsFunc(admissionQueues, isBlocked) {
		p.promoteBlocker(turn)
	}
	for _, q := range admissionQueues {
		room := 0
		if q == turn || p.limits.isStalled(q) {
			room = min(key.free(), 1)
		}
		next = append(next, p.updateAdmitted(q, room)...)
	}
	return next
}

// promoteBlocker ranks the first job of a concurrency key's admission queue before its client's other jobs.
// Otherwise other clients that wait for the key would have to wait for that client's whole batch.
// Afterwards the admission queue must admit the job again.
func (p *Pool) promoteBlocker(q *admissionQueue) {
	j := q.firstJob()
	p.updateAdmitted(q, 0)
	j.undoTrade()
	j.usage.jobs.Delete(j)
	p.uncountPriority(j)
	j.blocksOthers = true
	j.updateRank()
	p.countPriority(j)
	j.usage.jobs.Set(j)
}

// nextKeyQueue returns the admission queue with the concurrency key's next job. It returns nil if there is
// none, or if earlier jobs that are in back-off need all of the key's remaining capacity.
func (t *limitTable) nextKeyQueue(key *limit) (next *admissionQueue) {
	key.admissionQueues.Scan(func(q *admissionQueue) bool {
		if !t.isStalled(q) && (next == nil || keyLess(q.firstJob(), next.firstJob())) {
			next = q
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

// isStalled reports whether the jobs of a key's admission queue could not start even if it were their turn.
func (t *limitTable) isStalled(q *admissionQueue) bool {
	client, ok := t.clients[q.client]
	return !q.class.isRunnable || (ok && client.free() == 0)
}

// rebalanceKeys finds the next job of each concurrency key again, after admission queues have become stalled
// or are no longer stalled.
func (p *Pool) rebalanceKeys() {
	var contested []string
	for name, key := range p.limits.keys {
		if key.admissionQueues.Len()+len(key.retrying) > 1 {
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
