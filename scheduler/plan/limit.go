package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// limit is a concurrency limit. It limits how many jobs run at once: those with one concurrency
// key, of one client, or of the whole pool.
type limit struct {
	max      int // 0: no limit
	leased   int // leases, and ended leases that still hold the concurrency key
	pending  int // grants and suggestions whose outcome is not known yet
	lanes    *btree.BTreeG[*lane]
	retrying []*job     // only for a concurrency key: its jobs in back-off
	holders  keyHolders // only for a concurrency key, and only for explanations
}

func newLimit(most int) *limit {
	return &limit{max: most, lanes: newTree(func(a, b *lane) bool { return a.no < b.no })}
}

func (g *limit) used() int { return g.leased + g.pending }

// free returns how many more jobs may start.
func (g *limit) free() int {
	if g.max == 0 {
		return int(^uint(0) >> 1)
	}
	return max(g.max-g.used(), 0)
}

// Jobs pass the limits in two stages: first the limit of their concurrency key, then those of
// their client and pool. Then they are in the backlog.
const (
	keyStage = iota
	limitStage
	stages
)

// lane holds the jobs of one client and one class that are subject to the same limits. It admits as
// many jobs as the limits allow, so workers only see jobs that may start now. For concurrency keys,
// see keyorder.go.
type lane struct {
	laneKey
	no       uint64
	limits   []*limit
	admitted *btree.BTreeG[*job] // jobs that passed this stage
	blocked  *btree.BTreeG[*job]
}

type laneKey struct {
	stage  int
	class  *class
	client string
	key    string // concurrency key, in the first stage
}

func (l *lane) freeCapacity() int {
	room := l.limits[0].free()
	for _, g := range l.limits[1:] {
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

// admitFrom puts a job in the lane of the first stage, from the given one on, that has limits for it.
// If there is none, the job enters the backlog.
func (p *Pool) admitFrom(j *job, stage int) {
	for ; stage < stages; stage++ {
		if limits := p.limits.limitsAt(j, stage); len(limits) > 0 {
			if stage == keyStage || j.class.interactive {
				p.trackRunnable(j.class)
			}
			l := p.limits.getOrAddLane(j, stage, limits)
			j.lanes[stage] = l
			j.place = limited
			l.blocked.Set(j)
			p.balanceLane(l)
			return
		}
	}
	if p.paused {
		p.addToBacklog(j)
		return
	}
	p.placeJob(j)
}

// balanceLane admits the first jobs of a lane, as many as fit, and passes them to the next stage.
func (p *Pool) balanceLane(l *lane) {
	if p.paused {
		return
	}
	if l.stage == keyStage {
		p.rebalanceLimit(l.limits[0])
		return
	}
	for _, j := range p.updateAdmitted(l, p.roomIn(l)) {
		p.admitFrom(j, l.stage+1)
	}
	if l.class.interactive {
		p.rebalanceForInteractive(l.client)
	}
}

// updateAdmitted admits the first room jobs of a lane, and blocks the others. It
// returns the newly admitted jobs.
func (p *Pool) updateAdmitted(l *lane, room int) (next []*job) {
	for l.admitted.Len() > room {
		last, _ := l.admitted.PopMax()
		l.blocked.Set(last)
		p.unadmitJob(last, l.stage)
	}
	for l.blocked.Len() > 0 {
		first, _ := l.blocked.Min()
		if l.admitted.Len() == room {
			last, ok := l.admitted.Max()
			if !ok || !l.blocked.Less(first, last) {
				break
			}
			l.admitted.Delete(last)
			l.blocked.Set(last)
			p.unadmitJob(last, l.stage)
		}
		l.blocked.Delete(first)
		l.admitted.Set(first)
		next = append(next, first)
	}
	return next
}

// unadmitJob removes a job from the later stages and its queue, after its lane has blocked it again.
func (p *Pool) unadmitJob(j *job, stage int) {
	if stage == keyStage {
		p.leaveLimitLane(j)
	}
	w := j.worker
	p.unlinkJob(j)
	j.place = limited
	if w != nil {
		p.requeueWorker(w)
	}
}

// leaveLimitLane removes a job from its lane at the limit stage, and admits others in its place.
func (p *Pool) leaveLimitLane(j *job) {
	if l := p.limits.leaveLane(j, limitStage); l != nil {
		p.balanceLane(l)
	} else if j.class.interactive {
		p.rebalanceForInteractive(j.client)
	}
}

// leaveAllLanes removes a job from its lanes, and admits others in its place.
func (p *Pool) leaveAllLanes(j *job) {
	p.leaveLimitLane(j)
	if l := j.lanes[keyStage]; l != nil {
		p.limits.leaveLane(j, keyStage)
		p.rebalanceLimit(l.limits[0])
	}
}

// adjustUsage applies change to the limits of the pool, the client and the key, and then admits or
// blocks jobs to match.
func (p *Pool) adjustUsage(client, key string, most int, change func(*limit)) {
	defer p.limits.dropUnused(client, key)
	own := p.limits.clientLimit(client)
	wasFull := own.free() == 0
	if key != "" {
		change(p.limits.keyLimit(key, most))
	}
	for _, g := range []*limit{p.limits.pool, own} {
		change(g)
		p.rebalanceLimit(g)
	}
	if key != "" {
		p.rebalanceLimit(p.limits.keyLimit(key, most))
	}
	if wasFull != (own.free() == 0) {
		p.rebalanceKeys()
	}
}

// rebalanceLimit admits and blocks jobs in all lanes of a limit.
func (p *Pool) rebalanceLimit(g *limit) {
	if p.paused || g.lanes.Len() == 0 {
		return
	}
	var next []*job
	stage := minItem(g.lanes).stage
	if stage == keyStage {
		next = p.updateKeyLanes(g)
	} else {
		for _, l := range g.lanes.Items() {
			next = append(next, p.updateAdmitted(l, p.roomIn(l))...)
		}
	}
	p.sortByTurn(next)
	for _, j := range next {
		if l := j.lanes[stage]; l != nil && j.place == limited {
			if _, ok := l.admitted.Get(j); ok {
				p.admitFrom(j, stage+1)
			}
		}
	}
}

// SetClientLimit changes how many jobs of a client may run at once; 0: the policy's limit.
func (p *Pool) SetClientLimit(client string, most int) {
	if p.limits.clientOverrides[client] == most {
		return
	}
	p.limits.clientOverrides[client] = most
	if most == 0 {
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
		p.leaveAllLanes(j)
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
		p.balanceAllLanes()
		for _, w := range p.workersByTurn() {
			p.requeueWorker(w)
		}
	}
}

// balanceAllLanes admits as many jobs as the limits allow, after a pause.
func (p *Pool) balanceAllLanes() {
	for _, l := range p.limits.lanesInOrder() {
		p.balanceLane(l)
	}
}

// HoldKey records that an ended lease still holds its concurrency key.
func (p *Pool) HoldKey(id fsm.LeaseID, key string, most uint32) {
	if _, ok := p.limits.heldKeys[id]; ok || key == "" {
		return
	}
	p.limits.heldKeys[id] = key
	g := p.limits.updateKeyLimit(key, int(most))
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
