package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
)

// limit is a concurrency limit. It limits how many jobs run at once: those with one concurrency
// key, of one client, or of the whole pool.
type limit struct {
	most    int // 0: no limit
	leased  int // leases, and ended leases that still take the concurrency key
	pending int // grants and suggestions whose outcome is not known yet
	lanes   *btree.BTreeG[*lane]
}

func newLimit(most int) *limit {
	return &limit{most: most, lanes: newTree(func(a, b *lane) bool { return a.no < b.no })}
}

func (g *limit) used() int { return g.leased + g.pending }

// free returns how many more jobs may start.
func (g *limit) free() int {
	if g.most == 0 {
		return int(^uint(0) >> 1)
	}
	return max(g.most-g.used(), 0)
}

// Jobs pass the limits in two stages: first the limit of their concurrency key, then those of
// their client and pool. Then they are in the backlog.
const (
	keyStage = iota
	limitStage
	stages
)

// lane holds the jobs of one client and one class that wait for the same limits. It lets
// through as many as the limits allow, so workers only see jobs that may start now.
type lane struct {
	laneKey
	no     uint64
	limits []*limit
	open   *btree.BTreeG[*job] // jobs that were let through
	shut   *btree.BTreeG[*job]
}

type laneKey struct {
	stage  int
	class  *class
	client string
	key    string // concurrency key, in the first stage
}

func (l *lane) room() int {
	room := l.limits[0].free()
	for _, g := range l.limits[1:] {
		room = min(room, g.free())
	}
	return room
}

// goesFirst is the order of one client's jobs. It differs from the backlog's in that priority
// counts before the fair start time.
func goesFirst(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.priority != b.priority:
		return a.priority > b.priority
	}
	return before(a, b)
}

// enter adds a waiting job. If no limit holds it back, the job enters the backlog.
func (p *Pool) enter(j *job) { p.through(j, 0) }

func (p *Pool) through(j *job, stage int) {
	for ; stage < stages; stage++ {
		if limits := p.limitsAt(j, stage); len(limits) > 0 {
			l := p.lane(j, stage, limits)
			j.lanes[stage], j.place = l, limited
			l.shut.Set(j)
			p.balance(l)
			return
		}
	}
	if p.paused {
		p.stay(j)
		return
	}
	p.arrive(j)
}

func (p *Pool) limitsAt(j *job, stage int) (limits []*limit) {
	if stage == keyStage {
		if j.key != "" {
			limits = append(limits, p.keyLimitOf(j.key, j.most))
		}
		return limits
	}
	for _, g := range []*limit{p.clientLimit(j.client), p.all} {
		if g.most > 0 {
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

// keyLimitOf returns the limit for a job or lease in the state. All jobs with one key have the
// same number.
func (p *Pool) keyLimitOf(key string, most int) *limit {
	g := p.keyLimit(key, most)
	g.most = most
	return g
}

func (p *Pool) clientLimit(client string) *limit {
	g, ok := p.clients[client]
	if !ok {
		g = newLimit(p.mostOf(client))
		p.clients[client] = g
	}
	return g
}

func (p *Pool) mostOf(client string) int {
	if own := p.own[client]; own > 0 {
		return own
	}
	return p.policy.MaxRunningPerClient
}

func (p *Pool) lane(j *job, stage int, limits []*limit) *lane {
	k := laneKey{stage: stage, class: j.class, client: j.client}
	if stage == keyStage {
		k.key = j.key
	}
	l, ok := p.lanes[k]
	if !ok {
		p.laneNo++
		l = &lane{laneKey: k, no: p.laneNo, limits: limits, open: newTree(goesFirst), shut: newTree(goesFirst)}
		p.lanes[k] = l
		for _, g := range limits {
			g.lanes.Set(l)
		}
	}
	return l
}

// balance lets through as many jobs of a lane as there is room for: the first ones.
func (p *Pool) balance(l *lane) {
	if p.paused {
		return
	}
	for _, j := range p.open(l) {
		p.through(j, l.stage+1)
	}
}

// open lets through as many of a lane's jobs as the limits allow, and takes back the others. It
// returns the jobs to pass on.
func (p *Pool) open(l *lane) (next []*job) {
	room := l.room()
	for l.open.Len() > room {
		last, _ := l.open.PopMax()
		l.shut.Set(last)
		p.pull(last, l.stage)
	}
	for l.shut.Len() > 0 {
		first, _ := l.shut.Min()
		if l.open.Len() == room {
			last, ok := l.open.Max()
			if !ok || !goesFirst(first, last) {
				break
			}
			l.open.Delete(last)
			l.shut.Set(last)
			p.pull(last, l.stage)
		}
		l.shut.Delete(first)
		l.open.Set(first)
		next = append(next, first)
	}
	return next
}

// pull takes back a job that a limit had let through.
func (p *Pool) pull(j *job, stage int) {
	for s := stage + 1; s < stages; s++ {
		if l := p.leave(j, s); l != nil {
			p.balance(l)
		}
	}
	w := j.worker
	p.unlink(j)
	j.place = limited
	if w != nil {
		p.stir(w)
	}
}

// leave removes a job from its lane at a stage. It returns the lane if other jobs are in it.
func (p *Pool) leave(j *job, stage int) *lane {
	l := j.lanes[stage]
	if l == nil {
		return nil
	}
	j.lanes[stage] = nil
	l.open.Delete(j)
	l.shut.Delete(j)
	if l.open.Len()+l.shut.Len() > 0 {
		return l
	}
	delete(p.lanes, l.laneKey)
	for _, g := range l.limits {
		g.lanes.Delete(l)
	}
	p.dropLimits(l.client, l.key)
	return nil
}

// withdraw removes a job from its lanes, and lets others through in its place.
func (p *Pool) withdraw(j *job) {
	for s := range stages {
		if l := p.leave(j, s); l != nil {
			p.balance(l)
		}
	}
}

// pass changes what counts against a client's limits. Then it lets jobs through, or takes them
// back.
func (p *Pool) pass(client, key string, most int, change func(*limit)) {
	for _, g := range p.limitsOf(client, key, most) {
		change(g)
		p.rebalance(g)
	}
	p.dropLimits(client, key)
}

func (p *Pool) limitsOf(client, key string, most int) []*limit {
	limits := []*limit{p.all, p.clientLimit(client)}
	if key != "" {
		limits = append(limits, p.keyLimit(key, most))
	}
	return limits
}

func (p *Pool) rebalance(g *limit) {
	if p.paused || g.lanes.Len() == 0 {
		return
	}
	type opened struct {
		job   *job
		stage int
	}
	var next []opened
	for _, l := range g.lanes.Items() {
		for _, j := range p.open(l) {
			next = append(next, opened{j, l.stage + 1})
		}
	}
	slices.SortFunc(next, func(a, b opened) int {
		if before(a.job, b.job) {
			return -1
		}
		return 1
	})
	for _, o := range next {
		if l := o.job.lanes[o.stage-1]; l != nil && o.job.place == limited {
			if _, still := l.open.Get(o.job); still {
				p.through(o.job, o.stage)
			}
		}
	}
}

// dropLimits removes limits that no job waits for or counts against.
func (p *Pool) dropLimits(client, key string) {
	if g, ok := p.clients[client]; ok && g.used() == 0 && g.lanes.Len() == 0 {
		delete(p.clients, client)
	}
	if g, ok := p.keys[key]; ok && g.used() == 0 && g.lanes.Len() == 0 {
		delete(p.keys, key)
	}
}

// SetClientLimit changes how many jobs of a client may run at once; 0: the policy's limit.
func (p *Pool) SetClientLimit(client string, most int) {
	if p.own[client] == most {
		return
	}
	p.own[client] = most
	if most == 0 {
		delete(p.own, client)
	}
	p.reapplyLimits()
	p.run()
}

// reapplyLimits checks all jobs again after limits have changed.
func (p *Pool) reapplyLimits() {
	p.all.most = p.policy.MaxRunning
	for client, g := range p.clients {
		g.most = p.mostOf(client)
	}
	var all []*job
	for _, j := range p.jobs {
		if j.place != granted {
			all = append(all, j)
		}
	}
	slices.SortFunc(all, func(a, b *job) int {
		if before(a, b) {
			return -1
		}
		return 1
	})
	paused := p.paused
	p.paused = true // let nothing through meanwhile
	for _, j := range all {
		w := j.worker
		p.unlink(j)
		p.withdraw(j)
		if w != nil {
			p.stir(w)
		}
	}
	for _, j := range all {
		p.through(j, 0)
	}
	if p.paused = paused; !paused {
		p.openAll()
		for _, w := range p.byTurn() {
			p.stir(w)
		}
	}
}

// openAll lets through what the limits allow, after a pause.
func (p *Pool) openAll() {
	lanes := make([]*lane, 0, len(p.lanes))
	for _, l := range p.lanes {
		lanes = append(lanes, l)
	}
	slices.SortFunc(lanes, func(a, b *lane) int { return int(a.no) - int(b.no) })
	for _, l := range lanes {
		p.balance(l)
	}
}

// Keep notes that an ended lease still takes its concurrency key.
func (p *Pool) Keep(id fsm.LeaseID, key string, most uint32) {
	if _, ok := p.kept[id]; ok || key == "" {
		return
	}
	p.kept[id] = key
	g := p.keyLimitOf(key, int(most))
	g.leased++
	p.rebalance(g)
	p.run()
}

// Free notes that an ended lease no longer takes its concurrency key.
func (p *Pool) Free(id fsm.LeaseID) {
	key, ok := p.kept[id]
	if !ok {
		return
	}
	delete(p.kept, id)
	g := p.keys[key]
	g.leased--
	p.rebalance(g)
	p.dropLimits("", key)
	p.run()
}
