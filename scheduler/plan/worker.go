package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// Worker is a connected worker, as far as decisions depend on it.
type Worker struct {
	Name     string
	Slots    uint32
	Labels   []fsm.Label
	Kinds    []string         // kinds of jobs that it takes; empty: all
	Keys     []string         // ids of the keys with which it can decrypt secrets
	Features jobkind.Features // features of jobs that it supports
	Inactive string           // why it takes no jobs, such as "is draining"; empty: it takes jobs
	MaxJobs  *uint32          // it takes no job beyond this many at a time, even with free slots; nil: only slots count
}

type worker struct {
	name       string
	slots      int
	labels     []fsm.Label
	kinds      []string
	keys       []string
	features   jobkind.Features
	connected  bool
	inactive   string
	maxJobs    int // at a time, even with free slots
	hasMaxJobs bool

	leased  int // slots of its leases
	held    []*lease
	soonest int64 // when the first of its builds should end, in ms from asOf
	asOf    int64 // when soonest was computed; 0: not yet
	pending int   // slots of grants and suggestions in flight

	reserved *btree.BTreeG[*job] // its own queue
	raised   *btree.BTreeG[*job] // jobs in its own queue that have a priority
	workload int64               // cost of its own queue, in ms
	claim    *job                // the job that it gathers free slots for
	filling  int                 // slots of grants in flight that fill in meanwhile
	fits     []*class

	asking   bool
	idle     bool   // waits for jobs
	idleFree int    // its free slots when it became idle
	since    uint64 // when it became idle, as a count; 0: it is not idle
}

func waitedLonger(a, b *worker) bool { return a.since < b.since }

// free is the number of slots that new jobs may take.
func (w *worker) free() int {
	free := w.slots - w.leased - w.pending
	if w.hasMaxJobs && len(w.held)+w.pending >= w.maxJobs { // a grant in flight has at least one slot
		return min(free, 0)
	}
	return free
}

func (w *worker) active() bool { return w.connected && w.inactive == "" }

// Join adds a worker that has connected, or changes what it offers.
func (p *Pool) Join(offer Worker) {
	w := p.worker(offer.Name)
	p.retire(w)
	w.slots, w.labels, w.kinds, w.keys = int(offer.Slots), offer.Labels, offer.Kinds, offer.Keys
	w.features, w.connected, w.inactive = offer.Features, true, offer.Inactive
	w.setMaxJobs(offer.MaxJobs)
	p.review(w)
	for _, c := range p.classes {
		if c.fits(w) {
			w.fits = append(w.fits, c)
		}
	}
	p.stir(w)
	p.run()
}

// SetInactive says why a worker takes no jobs, or with "" that it does.
func (p *Pool) SetInactive(name, why string) {
	w, ok := p.workers[name]
	if !ok || w.inactive == why {
		return
	}
	was := w.active()
	w.inactive = why
	switch {
	case was && !w.active():
		p.review(w)
		p.disperse(w)
	case w.active():
		p.review(w)
		p.stir(w)
	}
	p.run()
}

// SetMaxJobs changes a worker's MaxJobs.
func (p *Pool) SetMaxJobs(name string, maxJobs *uint32) {
	if w, ok := p.workers[name]; ok && (w.hasMaxJobs || maxJobs != nil) {
		w.setMaxJobs(maxJobs)
		p.stir(w)
		p.run()
	}
}

func (w *worker) setMaxJobs(maxJobs *uint32) {
	if w.hasMaxJobs = maxJobs != nil; w.hasMaxJobs {
		w.maxJobs = int(*maxJobs)
	}
}

// Leave removes a worker that has disconnected. Its leases stay.
func (p *Pool) Leave(name string) {
	w, ok := p.workers[name]
	if !ok {
		return
	}
	p.retire(w)
	p.forgetIfGone(w)
	p.run()
}

// Lease is a job that a worker holds, as far as decisions depend on it.
type Lease struct {
	ID      fsm.LeaseID
	Job     fsm.JobID
	Worker  string
	Slots   uint32
	Client  string
	Hint    string
	Key     string // concurrency key; empty: none
	AtMost  uint32 // how many jobs with that key may run at once
	Started int64  // ms
	Cached  bool   // the worker had the cache for the hint
}

type lease struct {
	worker   *worker
	place    int // index in worker.held
	slots    int
	started  int64
	takes    int64     // expected time in ms; 0: unknown
	fillsFor fsm.JobID // the job that the worker gathers slots for meanwhile; 0: none
	client   string
	hint     string
	key      string
	most     int
}

// Hold adds a lease. Its worker need not be connected.
func (p *Pool) Hold(told Lease) {
	if _, ok := p.leases[told.ID]; ok {
		return
	}
	p.Remove(told.Job)
	w := p.worker(told.Worker)
	l := &lease{
		worker: w, place: len(w.held), slots: int(max(told.Slots, 1)), started: told.Started,
		client: told.Client, hint: told.Hint, key: told.Key, most: int(told.AtMost),
	}
	if j, ok := p.jobs[told.Job]; ok {
		l.fillsFor = j.fillsFor
	}
	if p.policy.Steal || p.policy.WideAfter > 0 {
		l.takes = p.expected(told)
	}
	p.leases[told.ID] = l
	if told.Hint != "" && !told.Cached {
		p.making[cache{w.name, told.Hint}] = l
	}
	w.held, w.asOf = append(w.held, l), 0
	p.lease(w, l.slots)
	if l.key != "" {
		p.keyLimitOf(l.key, l.most)
	}
	p.pass(l.client, l.key, l.most, func(g *limit) { g.leased++ })
	p.stir(w)
	p.run()
}

// expected returns how long a build should take.
func (p *Pool) expected(l Lease) int64 {
	costs := p.book.Costs(l.Client, l.Hint)
	if l.Cached {
		return costs.Cached
	}
	return costs.Uncached
}

// Release removes a lease that is over.
func (p *Pool) Release(id fsm.LeaseID) {
	l, ok := p.leases[id]
	if !ok {
		return
	}
	delete(p.leases, id)
	if made := (cache{l.worker.name, l.hint}); p.making[made] == l {
		delete(p.making, made)
	}
	held := l.worker.held
	last := held[len(held)-1]
	held[l.place], last.place = last, l.place
	held[len(held)-1] = nil
	l.worker.held, l.worker.asOf = held[:len(held)-1], 0
	p.lease(l.worker, -l.slots)
	p.pass(l.client, l.key, l.most, func(g *limit) { g.leased-- })
	p.forgetIfGone(l.worker)
	p.stir(l.worker)
	p.run()
}

// lease changes how many of a worker's slots are leased. An idle worker stays idle with its new
// free slots, because limits may let jobs through before it looks for work again.
func (p *Pool) lease(w *worker, slots int) {
	idle := w.idle
	p.rouse(w)
	w.leased += slots
	if idle {
		p.wait(w)
	}
}

// worker returns the worker of a name. It creates a missing one.
func (p *Pool) worker(name string) *worker {
	w, ok := p.workers[name]
	if !ok {
		w = &worker{name: name, reserved: newTree(before), raised: newTree(raisedLess)}
		p.workers[name] = w
		if p.loads != nil {
			p.loads.Set(w)
		}
	}
	return w
}

// retire removes a worker from all indexes, and returns its queue to the backlog.
func (p *Pool) retire(w *worker) {
	p.rouse(w)
	w.connected = false
	p.review(w)
	w.fits = nil
	p.disperse(w)
}

// disperse returns the jobs that wait for a worker to the backlog, in their order.
func (p *Pool) disperse(w *worker) {
	p.rouse(w)
	w.since = 0
	back := w.reserved.Items()
	if w.claim != nil && w.claim.place == claiming {
		back = append(back, w.claim)
	}
	slices.SortFunc(back, func(a, b *job) int {
		if before(a, b) {
			return -1
		}
		return 1
	})
	p.replan(back)
}

// replan decides again about jobs that waited for a worker, in their order.
func (p *Pool) replan(back []*job) {
	for _, j := range back {
		p.unlink(j)
	}
	for _, j := range back {
		if j.place == nowhere { // a limit may hold it back since one of the others took its place
			p.arrive(j)
			p.run()
		}
	}
}

func (p *Pool) forgetIfGone(w *worker) {
	if !w.connected && w.leased == 0 && w.pending == 0 {
		delete(p.workers, w.name)
		if p.loads != nil {
			p.loads.Delete(w)
		}
	}
}

// wait makes a worker idle.
func (p *Pool) wait(w *worker) {
	if w.since == 0 {
		p.turn++
		w.since = p.turn
	}
	w.idle, w.idleFree = true, w.free()
	p.idleFree += w.idleFree
	for _, c := range w.fits {
		c.admit(w)
	}
}

// rouse ends a worker's idle time. The worker keeps its turn.
func (p *Pool) rouse(w *worker) {
	if !w.idle {
		return
	}
	for _, c := range w.fits {
		c.dismiss(w)
	}
	p.idleFree -= w.idleFree
	w.idle = false
}

// stir makes a worker look for work at the next run.
func (p *Pool) stir(w *worker) {
	p.rouse(w)
	if w.asking || !w.active() {
		return
	}
	w.asking = true
	p.asking = append(p.asking, w)
}
