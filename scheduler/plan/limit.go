package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// limit is a concurrency limit. It limits how many jobs run at once: those with one concurrency
// key, of one client, or of the whole pool.
type limit struct {
	max     int // 0: no limit
	leased  int // leases, and ended leases that still hold the concurrency key
	pending int // grants and suggestions whose outcome is not known yet
	lanes   *btree.BTreeG[*lane]
	holders keyHolders // of a concurrency key; only for explanations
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
// many as the limits allow, so workers only see jobs that may start now.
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

// priorityLess is the order of one client's jobs. It differs from the backlog's in that priority
// counts before the fair start time.
func priorityLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.priority != b.priority:
		return a.priority > b.priority
	}
	return backlogLess(a, b)
}

// admitJob adds a waiting job. If no limit holds it back, the job enters the backlog.
func (p *Pool) admitJob(j *job) { p.admitFrom(j, 0) }

// admitFrom puts a job in the lane of the first stage, from the given one on, that has limits for it.
// If there is none, the job enters the backlog.
func (p *Pool) admitFrom(j *job, stage int) {
	for ; stage < stages; stage++ {
		if limits := p.limitsAt(j, stage); len(limits) > 0 {
			l := p.getOrAddLane(j, stage, limits)
			j.lanes[stage], j.place = l, limited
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

func (p *Pool) limitsAt(j *job, stage int) (limits []*limit) {
	if stage == keyStage {
		if j.key != "" {
			limits = append(limits, p.updateKeyLimit(j.key, j.keyMax))
		}
		return limits
	}
	for _, g := range []*limit{p.clientLimit(j.client), p.poolLimit} {
		if g.max > 0 {
			limits = append(limits, g)
		}
	}
	return limits
}

// keyLimit returns the limit of a concurrency key. For an existing limit it ignores most, since
// only jobs that the state has accepted may change it.
func (p *Pool) keyLimit(key string, most int) *limit {
	g, ok := p.keys[key]
	if !ok {
		g = newLimit(most)
		p.keys[key] = g
	}
	return g
}

// updateKeyLimit returns the key's limit and sets its maximum, for a job or lease that the state has
// accepted. All jobs with one key have the same maximum.
func (p *Pool) updateKeyLimit(key string, most int) *limit {
	g := p.keyLimit(key, most)
	g.max = most
	return g
}

func (p *Pool) clientLimit(client string) *limit {
	g, ok := p.clients[client]
	if !ok {
		g = newLimit(p.maxRunningFor(client))
		p.clients[client] = g
	}
	return g
}

func (p *Pool) maxRunningFor(client string) int {
	if own := p.clientOverrides[client]; own > 0 {
		return own
	}
	return p.policy.MaxRunningPerClient
}

func (p *Pool) getOrAddLane(j *job, stage int, limits []*limit) *lane {
	k := laneKey{stage: stage, class: j.class, client: j.client}
	if stage == keyStage {
		k.key = j.key
	}
	l, ok := p.lanes[k]
	if !ok {
		p.laneNo++
		l = &lane{laneKey: k, no: p.laneNo, limits: limits, admitted: newTree(priorityLess), blocked: newTree(priorityLess)}
		p.lanes[k] = l
		for _, g := range limits {
			g.lanes.Set(l)
		}
	}
	return l
}

// balanceLane admits the first jobs of a lane, as many as fit, and passes them to the next stage.
func (p *Pool) balanceLane(l *lane) {
	if p.paused {
		return
	}
	for _, j := range p.updateAdmitted(l) {
		p.admitFrom(j, l.stage+1)
	}
}

// updateAdmitted admits as many of a lane's jobs as the limits allow, and blocks the others. It
// returns the newly admitted jobs.
func (p *Pool) updateAdmitted(l *lane) (next []*job) {
	room := l.freeCapacity()
	for l.admitted.Len() > room {
		last, _ := l.admitted.PopMax()
		l.blocked.Set(last)
		p.unadmitJob(last, l.stage)
	}
	for l.blocked.Len() > 0 {
		first, _ := l.blocked.Min()
		if l.admitted.Len() == room {
			last, ok := l.admitted.Max()
			if !ok || !priorityLess(first, last) {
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
	for s := stage + 1; s < stages; s++ {
		if l := p.leaveLane(j, s); l != nil {
			p.balanceLane(l)
		}
	}
	w := j.worker
	p.unlinkJob(j)
	j.place = limited
	if w != nil {
		p.requeueWorker(w)
	}
}

// leaveLane removes a job from its lane at a stage. It returns the lane if other jobs are in it.
func (p *Pool) leaveLane(j *job, stage int) *lane {
	l := j.lanes[stage]
	if l == nil {
		return nil
	}
	j.lanes[stage] = nil
	l.admitted.Delete(j)
	l.blocked.Delete(j)
	if l.admitted.Len()+l.blocked.Len() > 0 {
		return l
	}
	delete(p.lanes, l.laneKey)
	for _, g := range l.limits {
		g.lanes.Delete(l)
	}
	p.dropUnusedLimits(l.client, l.key)
	return nil
}

// leaveAllLanes removes a job from its lanes, and admits others in its place.
func (p *Pool) leaveAllLanes(j *job) {
	for s := range stages {
		if l := p.leaveLane(j, s); l != nil {
			p.balanceLane(l)
		}
	}
}

// adjustUsage applies change to the limits of the pool, the client and the key, and then admits or
// blocks jobs to match.
func (p *Pool) adjustUsage(client, key string, most int, change func(*limit)) {
	for _, g := range p.limitsOf(client, key, most) {
		change(g)
		p.rebalanceLimit(g)
	}
	p.dropUnusedLimits(client, key)
}

func (p *Pool) limitsOf(client, key string, most int) []*limit {
	limits := []*limit{p.poolLimit, p.clientLimit(client)}
	if key != "" {
		limits = append(limits, p.keyLimit(key, most))
	}
	return limits
}

func (p *Pool) rebalanceLimit(g *limit) {
	if p.paused || g.lanes.Len() == 0 {
		return
	}
	type opened struct {
		job   *job
		stage int
	}
	var next []opened
	for _, l := range g.lanes.Items() {
		for _, j := range p.updateAdmitted(l) {
			next = append(next, opened{j, l.stage + 1})
		}
	}
	slices.SortFunc(next, func(a, b opened) int {
		if backlogLess(a.job, b.job) {
			return -1
		}
		return 1
	})
	for _, o := range next {
		if l := o.job.lanes[o.stage-1]; l != nil && o.job.place == limited {
			if _, still := l.admitted.Get(o.job); still {
				p.admitFrom(o.job, o.stage)
			}
		}
	}
}

// dropUnusedLimits removes limits that no job waits for or counts against.
func (p *Pool) dropUnusedLimits(client, key string) {
	if g, ok := p.clients[client]; ok && g.used() == 0 && g.lanes.Len() == 0 {
		delete(p.clients, client)
	}
	if g, ok := p.keys[key]; ok && g.used() == 0 && g.lanes.Len() == 0 {
		delete(p.keys, key)
	}
}

// SetClientLimit changes how many jobs of a client may run at once; 0: the policy's limit.
func (p *Pool) SetClientLimit(client string, most int) {
	if p.clientOverrides[client] == most {
		return
	}
	p.clientOverrides[client] = most
	if most == 0 {
		delete(p.clientOverrides, client)
	}
	p.reapplyLimits()
	p.matchWorkers()
}

// reapplyLimits checks all jobs again after limits have changed.
func (p *Pool) reapplyLimits() {
	p.poolLimit.max = p.policy.MaxRunning
	for client, g := range p.clients {
		g.max = p.maxRunningFor(client)
	}
	var all []*job
	for _, j := range p.jobs {
		if j.place != granted {
			all = append(all, j)
		}
	}
	slices.SortFunc(all, func(a, b *job) int {
		if backlogLess(a, b) {
			return -1
		}
		return 1
	})
	paused := p.paused
	p.paused = true // admit nothing meanwhile
	for _, j := range all {
		w := j.worker
		p.unlinkJob(j)
		p.leaveAllLanes(j)
		if w != nil {
			p.requeueWorker(w)
		}
	}
	for _, j := range all {
		p.admitFrom(j, 0)
	}
	if p.paused = paused; !paused {
		p.balanceAllLanes()
		for _, w := range p.workersByTurn() {
			p.requeueWorker(w)
		}
	}
}

// balanceAllLanes admits as many jobs as the limits allow, after a pause.
func (p *Pool) balanceAllLanes() {
	lanes := make([]*lane, 0, len(p.lanes))
	for _, l := range p.lanes {
		lanes = append(lanes, l)
	}
	slices.SortFunc(lanes, func(a, b *lane) int { return int(a.no) - int(b.no) })
	for _, l := range lanes {
		p.balanceLane(l)
	}
}

// HoldKey records that an ended lease still holds its concurrency key.
func (p *Pool) HoldKey(id fsm.LeaseID, key string, most uint32) {
	if _, ok := p.heldKeys[id]; ok || key == "" {
		return
	}
	p.heldKeys[id] = key
	g := p.updateKeyLimit(key, int(most))
	g.leased++
	p.rebalanceLimit(g)
	p.matchWorkers()
}

// FreeKey records that an ended lease no longer holds its concurrency key.
func (p *Pool) FreeKey(id fsm.LeaseID) {
	key, ok := p.heldKeys[id]
	if !ok {
		return
	}
	delete(p.heldKeys, id)
	g := p.keys[key]
	g.leased--
	p.rebalanceLimit(g)
	p.dropUnusedLimits("", key)
	p.matchWorkers()
}
