package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// A job that is subject to a limit on running jobs waits in an admission queue before it enters the backlog.
// Each queue admits its first jobs, as many as its limits have room for, and blocks the others. Admission
// takes no room: only grants and leases do. So when the room shrinks, or a job with a higher rank arrives, an
// admitted job is blocked again and leaves the backlog.

// limit is a concurrency limit. It limits how many jobs run at once: those with one concurrency
// key, of one client, or of the whole pool.
type limit struct {
	max             int // 0: no limit
	leased          int // leases, and ended leases that still hold the concurrency key
	pending         int // grants and suggestions whose outcome is not known yet
	admissionQueues *btree.BTreeG[*admissionQueue]
	retrying        []*job     // only for a concurrency key: its jobs in back-off
	holders         keyHolders // only for a concurrency key, and only for explanations
}

func newLimit(maxRunning int) *limit {
	return &limit{max: maxRunning, admissionQueues: newTree(func(a, b *admissionQueue) bool { return a.no < b.no })}
}

func (l *limit) used() int { return l.leased + l.pending }

// free returns how many more jobs may start.
func (l *limit) free() int {
	if l.max == 0 {
		return int(^uint(0) >> 1)
	}
	return max(l.max-l.used(), 0)
}

// Jobs pass the limits in two stages: first the limit of their concurrency key, then those of
// their client and pool. Then they are in the backlog.
const (
	keyStage = iota
	limitStage
	stages
)

// admissionQueue holds the jobs of one client and one class that are subject to the same limits. It admits as
// many jobs as the limits allow, so workers only see jobs that may start now. For concurrency keys,
// see keyorder.go.
type admissionQueue struct {
	admissionKey
	no       uint64
	limits   []*limit
	admitted *btree.BTreeG[*job] // jobs that passed this stage
	blocked  *btree.BTreeG[*job]
}

type admissionKey struct {
	stage  int
	class  *class
	client string
	key    string // concurrency key, in the first stage
}

func (q *admissionQueue) freeCapacity() int {
	room := q.limits[0].free()
	for _, g := range q.limits[1:] {
		room = min(room, g.free())
	}
	return room
}

// priorityLess is the order of one client's jobs. Unlike backlogLess, it compares ranks before fair
// start times.
func priorityLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.rank != b.rank:
		return a.rank > b.rank
	}
	return backlogLess(a, b)
}

// admitJob adds a waiting job. If no limit holds it back, the job enters the backlog.
func (p *Pool) admitJob(j *job) { p.admitFrom(j, 0) }

// admitFrom puts a job in the admission queue of the first stage, from the given one on, that has limits for it.
// If there is none, the job enters the backlog.
func (p *Pool) admitFrom(j *job, stage int) {
	for ; stage < stages; stage++ {
		if limits := p.limits.limitsAt(j, stage); len(limits) > 0 {
			if stage == keyStage || j.class.interactive {
				p.trackRunnable(j.class)
			}
			q := p.limits.getOrAddQueue(j, stage, limits)
			j.admissionQueues[stage] = q
			j.place = limited
			q.blocked.Set(j)
			p.balanceAdmissionQueue(q)
			return
		}
	}
	if p.paused {
		p.addToBacklog(j)
		return
	}
	p.placeJob(j)
}

// balanceAdmissionQueue admits the first jobs of an admission queue, as many as fit, and passes them to the next stage.
func (p *Pool) balanceAdmissionQueue(q *admissionQueue) {
	if p.paused {
		return
	}
	if q.stage == keyStage {
		p.rebalanceLimit(q.limits[0])
		return
	}
	for _, j := range p.updateAdmitted(q, p.roomIn(q)) {
		p.admitFrom(j, q.stage+1)
	}
	if q.class.interactive {
		p.rebalanceForInteractive(q.client)
	}
}

// updateAdmitted admits the first room jobs of an admission queue, and blocks the others. It
// returns the newly admitted jobs.
func (p *Pool) updateAdmitted(q *admissionQueue, room int) (next []*job) {
	for q.admitted.Len() > room {
		last, _ := q.admitted.PopMax()
		q.blocked.Set(last)
		p.unadmitJob(last, q.stage)
	}
	for q.blocked.Len() > 0 {
		first, _ := q.blocked.Min()
		if q.admitted.Len() == room {
			last, ok := q.admitted.Max()
			if !ok || !q.blocked.Less(first, last) {
				break
			}
			q.admitted.Delete(last)
			q.blocked.Set(last)
			p.unadmitJob(last, q.stage)
		}
		q.blocked.Delete(first)
		q.admitted.Set(first)
		next = append(next, first)
	}
	return next
}

// unadmitJob removes a job from the later stages and its queue, after its admission queue has blocked it again.
func (p *Pool) unadmitJob(j *job, stage int) {
	if stage == keyStage {
		p.leaveLimitQueue(j)
	}
	w := j.worker
	p.unlinkJob(j)
	j.place = limited
	if w != nil {
		p.requeueWorker(w)
	}
}

// leaveLimitQueue removes a job from its admission queue at the limit stage, and admits others in its place.
func (p *Pool) leaveLimitQueue(j *job) {
	if q := p.limits.leaveQueue(j, limitStage); q != nil {
		p.balanceAdmissionQueue(q)
	} else if j.class.interactive {
		p.rebalanceForInteractive(j.client)
	}
}

// leaveAdmissionQueues removes a job from its admission queues, and admits others in its place.
func (p *Pool) leaveAdmissionQueues(j *job) {
	p.leaveLimitQueue(j)
	if q := j.admissionQueues[keyStage]; q != nil {
		p.limits.leaveQueue(j, keyStage)
		p.rebalanceLimit(q.limits[0])
	}
}

// adjustUsage applies change to the limits of the pool, the client and the key, and then admits or
// blocks jobs to match.
func (p *Pool) adjustUsage(client, key string, maxRunning int, change func(*limit)) {
	defer p.limits.dropUnused(client, key)
	own := p.limits.clientLimit(client)
	wasFull := own.free() == 0
	if key != "" {
		change(p.limits.keyLimit(key, maxRunning))
	}
	for _, g := range []*limit{p.limits.pool, own} {
		change(g)
		p.rebalanceLimit(g)
	}
	if key != "" {
		p.rebalanceLimit(p.limits.keyLimit(key, maxRunning))
	}
	if wasFull != (own.free() == 0) {
		p.rebalanceKeys()
	}
}

// rebalanceLimit admits and blocks jobs in all admission queues of a limit.
func (p *Pool) rebalanceLimit(g *limit) {
	if p.paused || g.admissionQueues.Len() == 0 {
		return
	}
	var next []*job
	stage := minItem(g.admissionQueues).stage
	if stage == keyStage {
		next = p.updateKeyQueues(g)
	} else {
		for _, q := range g.admissionQueues.Items() {
			next = append(next, p.updateAdmitted(q, p.roomIn(q))...)
		}
	}
	p.sortByTurn(next)
	for _, j := range next {
		if q := j.admissionQueues[stage]; q != nil && j.place == limited {
			if _, ok := q.admitted.Get(j); ok {
				p.admitFrom(j, stage+1)
			}
		}
	}
}

// SetClientLimit changes how many jobs of a client may run at once; 0: the policy's limit.
func (p *Pool) SetClientLimit(client string, maxRunning int) {
	if p.limits.clientOverrides[client] == maxRunning {
		return
	}
	p.limits.clientOverrides[client] = maxRunning
	if maxRunning == 0 {
		delete(p.limits.clientOverrides, client)
	}
	p.readmitJobs()
	p.matchWorkers()
}

// readmitJobs takes all jobs out of their queues, and admits them again under the current limits and rule.
func (p *Pool) readmitJobs() {
	p.limits.updateMaximums(p.policy)
	var all []*job
	for _, j := range p.jobs {
		if j.place != granted {
			all = append(all, j)
		}
	}
	slices.SortFunc(all, compareBy(backlogLess))
	paused := p.paused
	p.paused = true // admit no jobs until all have been taken out and added again
	for _, j := range all {
		w := j.worker
		p.unlinkJob(j)
		p.leaveAdmissionQueues(j)
		if w != nil {
			p.requeueWorker(w)
		}
	}
	p.updateRule()
	for _, j := range all {
		p.admitFrom(j, 0)
	}
	p.paused = paused
	if !paused {
		p.balanceAdmissionQueues()
		for _, w := range p.workersByTurn() {
			p.requeueWorker(w)
		}
	}
}

// balanceAdmissionQueues admits as many jobs as the limits allow, after a pause.
func (p *Pool) balanceAdmissionQueues() {
	for _, q := range p.limits.queuesInOrder() {
		p.balanceAdmissionQueue(q)
	}
}

// HoldKey records that an ended lease still holds its concurrency key.
func (p *Pool) HoldKey(id fsm.LeaseID, key string, maxRunning uint32) {
	if _, ok := p.limits.heldKeys[id]; ok || key == "" {
		return
	}
	p.limits.heldKeys[id] = key
	g := p.limits.updateKeyLimit(key, int(maxRunning))
	g.leased++
	p.rebalanceLimit(g)
	p.matchWorkers()
}

// FreeKey records that an ended lease no longer holds its concurrency key.
func (p *Pool) FreeKey(id fsm.LeaseID) {
	key, ok := p.limits.heldKeys[id]
	if !ok {
		return
	}
	delete(p.limits.heldKeys, id)
	g := p.limits.keys[key]
	g.leased--
	p.rebalanceLimit(g)
	p.limits.dropUnused("", key)
	p.matchWorkers()
}
