package plan

import (
	"slices"

	"github.com/tidwall/btree"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// Worker holds the properties of a connected worker that affect decisions.
type Worker struct {
	Name       string
	Slots      uint32
	ExtraSlots uint32 // further slots, only for interactive jobs
	Resources  fsm.Resources
	Labels     []fsm.Label
	Kinds      []string             // kinds of jobs that it takes; empty: all
	Keys       []string             // ids of the keys with which it can decrypt secrets
	Features   jobkind.Features     // features of jobs that it supports
	Missing    []*pb.MissingFeature // why the worker lacks some of the other features
	Inactive   string               // why it takes no jobs, such as "is draining"; empty: it takes jobs
	IsUnready  bool                 // it is inactive, but may soon take jobs again without an operator
	MaxJobs    *uint32              // the most jobs that the worker runs at once, even with free slots; nil: only slots count
	HandsBack  bool                 // it kills its jobs when it is told to stop
}

// worker is the planner's record of a worker. It exists while the worker is connected, or has leases or grants
// in flight.
//
// A change that may give the worker a job calls requeueWorker, and the next matchWorkers then looks for one. A
// worker that has free slots and finds no job becomes idle: the classes that it fits list it, so that a new
// job finds it without a search.
type worker struct {
	name       string
	slots      int
	resources  fsm.Resources
	labels     []fsm.Label
	kinds      []string
	keys       []string
	features   jobkind.Features
	missing    []*pb.MissingFeature
	connected  bool
	inactive   string
	isUnready  bool
	maxJobs    int // most jobs at once, even with free slots; valid with hasMaxJobs
	hasMaxJobs bool
	handsBack  bool

	isForgotten bool // the state has forgotten the worker, so it will not return after this session

	leased       int      // slots of its leases
	held         []*lease // its leases, in no order
	firstEnd     int64    // when the first of its builds should end, in ms from firstEndAsOf
	firstEndAsOf int64    // when firstEnd was computed; 0: not yet
	pending      int      // slots of grants and suggestions in flight

	extraSlots         int
	leasedInteractive  int    // the part of leased that is for jobs that may use extra slots
	pendingInteractive int    // the part of pending that is for jobs that may use extra slots
	lastInteractive    uint64 // usageTable.starts when it last got an interactive job

	reserved    *btree.BTreeG[*job] // the worker's own queue: jobs that wait for this worker
	prioritized *btree.BTreeG[*job] // jobs in its own queue that have a priority
	workload    int64               // cost of its own queue, in ms
	wideJob     *job                // the job that it reserves free slots for
	filling     int                 // slots of backfilling grants in flight
	fits        []*class            // the classes whose jobs it can run

	isHeldBack  bool // the worker is in Pool.heldBack
	awaitsTrial bool // the worker is held back, but may take one trial job

	enqueued bool   // the worker is in Pool.workerQueue
	idle     bool   // the worker has free slots and waits for jobs
	idleFree int    // its free slots when it became idle
	idleTurn uint64 // its position in the order of becoming idle; 0: it is not idle
}

func waitedLonger(a, b *worker) bool { return a.idleTurn < b.idleTurn }

// freeSlots is the number of slots that any new job may take.
func (w *worker) freeSlots() int {
	free := w.slots - w.leased - w.pending + min(w.interactiveSlots(), w.extraSlots)
	if w.isAtMaxJobs() {
		return min(free, 0)
	}
	return free
}

// isAtMaxJobs reports whether the worker has reached its MaxJobs. A grant in flight counts as one
// job for each of its slots.
func (w *worker) isAtMaxJobs() bool { return w.hasMaxJobs && len(w.held)+w.pending >= w.maxJobs }

func (w *worker) isActive() bool { return w.connected && w.inactive == "" }

// Join adds a worker that has connected, or changes what it offers.
func (p *Pool) Join(offer Worker) {
	w := p.getOrAddWorker(offer.Name)
	p.disconnectWorker(w)
	w.slots = int(offer.Slots)
	w.labels = offer.Labels
	w.kinds = offer.Kinds
	w.keys = offer.Keys
	w.features = offer.Features
	w.missing = offer.Missing
	w.connected = true
	w.inactive = offer.Inactive
	w.isUnready = offer.IsUnready
	w.extraSlots = int(offer.ExtraSlots)
	p.mayFillExtraSlot = true
	w.resources = offer.Resources
	w.isForgotten = false
	w.handsBack = offer.HandsBack
	w.setMaxJobs(offer.MaxJobs)
	p.usages.countLeasesByLabels(w, p.now)
	p.updateAlternatives(w)
	for _, c := range p.classes {
		if c.fitsWorker(w) {
			w.fits = append(w.fits, c)
		}
	}
	delete(p.absent, w.name)
	delete(p.returning, w.name)
	p.updateBestAllotments()
	p.updateRunnable()
	p.requeueWorker(w)
	p.updateHeldBack()
	p.welcomeExpectedWorker(w)
	p.matchWorkers()
}

// SetInactive sets the reason why a worker takes no jobs. An empty reason makes it active.
func (p *Pool) SetInactive(name, why string) { p.setInactive(name, why, false) }

// SetUnready is SetInactive for a worker that may soon take jobs again without an operator.
func (p *Pool) SetUnready(name, why string) { p.setInactive(name, why, true) }

func (p *Pool) setInactive(name, why string, isUnready bool) {
	w, ok := p.workers[name]
	if !ok || (w.inactive == why && w.isUnready == isUnready) {
		return
	}
	was := w.isActive()
	w.inactive = why
	w.isUnready = isUnready
	p.updateAlternatives(w)
	switch {
	case was && !w.isActive():
		p.releaseReservedJobs(w)
		p.updateRunnable()
	case w.isActive():
		p.updateRunnable()
		p.mayFillExtraSlot = true
		p.requeueWorker(w)
	}
	p.updateBestAllotments()
	p.updateHeldBack()
	p.matchWorkers()
}

// SetMaxJobs changes a worker's MaxJobs.
func (p *Pool) SetMaxJobs(name string, maxJobs *uint32) {
	if w, ok := p.workers[name]; ok && (w.hasMaxJobs || maxJobs != nil) {
		w.setMaxJobs(maxJobs)
		p.requeueWorker(w)
		p.matchWorkers()
	}
}

func (w *worker) setMaxJobs(maxJobs *uint32) {
	w.hasMaxJobs = maxJobs != nil
	if w.hasMaxJobs {
		w.maxJobs = int(*maxJobs)
	}
}

// Leave removes a worker that has disconnected. Its leases stay.
func (p *Pool) Leave(name string) {
	w, ok := p.workers[name]
	if !ok {
		return
	}
	record := &fsm.Worker{Name: name, Slots: uint32(w.slots), Labels: w.labels, Resources: w.resources}
	if w.isActive() {
		p.awaitWorker(record)
	}
	if w.connected && !w.isForgotten {
		p.awaitReturn(record)
	}
	p.disconnectWorker(w)
	p.updateBestAllotments()
	p.updateHeldBack()
	p.forgetIfGone(w)
	p.matchWorkers()
}

// Lease holds the properties of a lease that affect decisions.
type Lease struct {
	ID          fsm.LeaseID
	Job         fsm.JobID
	Worker      string
	Slots       uint32
	Client      string
	Hint        string
	Key         string // concurrency key; empty: none
	AtMost      uint32 // how many jobs with that key may run at once
	Started     int64  // ms
	Cached      bool   // the worker had the cache for the hint
	Interactive bool
	HasMemory   bool // the lease has reserved memory, so it takes no extra slots
}

type lease struct {
	worker       *worker
	index        int // index in worker.held
	slots        int
	started      int64
	expectedTime int64     // expected time in ms; 0: unknown
	fillsFor     fsm.JobID // the wide job that this lease backfills for; 0: none
	client       string
	hint         string
	key          string
	keyMax       int
	interactive  bool
	mayUseExtra  bool
	labelUsage   *labelUsage // nil: its worker's labels were unknown
}

// AddLease adds a lease. Its worker need not be connected.
func (p *Pool) AddLease(info Lease) {
	if _, ok := p.leases[info.ID]; ok {
		return
	}
	p.removeJob(info.Job)
	w := p.getOrAddWorker(info.Worker)
	l := &lease{
		worker: w, index: len(w.held), slots: int(max(info.Slots, 1)), started: p.fromClusterTime(info.Started),
		client: info.Client, hint: info.Hint, key: info.Key, keyMax: int(info.AtMost), interactive: info.Interactive,
		mayUseExtra: info.Interactive && !info.HasMemory, labelUsage: p.usages.getOrAdd(info.Client, p.now).usageOn(w),
	}
	if j, ok := p.jobs[info.Job]; ok {
		l.fillsFor = j.fillsFor
		p.usages.uncountGrant(j, p.now)
	}
	if p.policy.Steal || p.policy.WideAfter > 0 {
		l.expectedTime = p.expectedLeaseTime(info)
	}
	p.leases[info.ID] = l
	if info.Hint != "" && !info.Cached {
		p.pendingCaches.addBuild(l)
	}
	w.held = append(w.held, l)
	w.firstEndAsOf = 0
	p.adjustLeasedSlots(l, l.slots)
	if l.key != "" {
		p.limits.updateKeyLimit(l.key, l.keyMax)
	}
	p.adjustUsage(l.client, l.key, l.keyMax, func(g *limit) { g.leased++ })
	p.requeueWorker(w)
	p.matchWorkers()
}

// expectedLeaseTime returns how long a build should take.
func (p *Pool) expectedLeaseTime(l Lease) int64 {
	costs := p.history.Costs(l.Client, l.Hint)
	if l.Cached {
		return costs.Cached
	}
	return costs.Uncached
}

// RemoveLease removes a lease that has ended.
func (p *Pool) RemoveLease(id fsm.LeaseID) {
	l, ok := p.leases[id]
	if !ok {
		return
	}
	delete(p.leases, id)
	p.pendingCaches.removeBuild(l)
	held := l.worker.held
	last := held[len(held)-1]
	held[l.index] = last
	last.index = l.index
	held[len(held)-1] = nil
	l.worker.held = held[:len(held)-1]
	l.worker.firstEndAsOf = 0
	p.adjustLeasedSlots(l, -l.slots)
	p.adjustUsage(l.client, l.key, l.keyMax, func(g *limit) { g.leased-- })
	p.forgetIfGone(l.worker)
	p.requeueWorker(l.worker)
	p.matchWorkers()
}

// adjustLeasedSlots adds slots to the counts of a lease's worker and client. An idle worker stays
// in the idle indexes, with its new number of free slots, because limits may admit jobs before the
// worker looks for work again.
func (p *Pool) adjustLeasedSlots(l *lease, slots int) {
	u := p.usages.getOrAdd(l.client, p.now)
	p.usages.adjustHeldSlots(u, slots, l.interactive, p.now)
	if l.labelUsage != nil {
		l.labelUsage.held += slots
	}
	w := l.worker
	idle := w.idle
	p.unmarkIdle(w)
	w.leased += slots
	if l.mayUseExtra {
		w.leasedInteractive += slots
		p.mayFillExtraSlot = true
	}
	if idle {
		p.markIdle(w)
	}
}

// getOrAddWorker returns the named worker, and creates it if necessary.
func (p *Pool) getOrAddWorker(name string) *worker {
	w, ok := p.workers[name]
	if !ok {
		w = &worker{name: name, reserved: newTree(backlogLess), prioritized: newTree(clientPriorityLess)}
		p.workers[name] = w
		if p.loads != nil {
			p.loads.Set(w)
		}
	}
	return w
}

// disconnectWorker removes a worker from all indexes, and returns its queue to the backlog.
func (p *Pool) disconnectWorker(w *worker) {
	p.unmarkIdle(w)
	w.connected = false
	p.updateAlternatives(w)
	w.fits = nil
	p.releaseReservedJobs(w)
}

// releaseReservedJobs returns the jobs that wait for a worker to the backlog, in their order.
func (p *Pool) releaseReservedJobs(w *worker) {
	p.unmarkIdle(w)
	w.idleTurn = 0
	p.replanJobsOf(w, func(*job) bool { return true })
}

// replanJobsOf plans those jobs again that wait for a worker and for which shouldLeave returns
// true.
func (p *Pool) replanJobsOf(w *worker, shouldLeave func(*job) bool) {
	back := w.reserved.Items()
	if w.wideJob != nil && w.wideJob.place == awaitingSlots {
		back = append(back, w.wideJob)
	}
	back = slices.DeleteFunc(back, func(j *job) bool { return !shouldLeave(j) })
	p.sortByTurn(back)
	p.replanJobs(back)
	p.requeueWorker(w) // the worker may have been reserving slots for one of these jobs
}

// replanJobs takes jobs out of a worker's queue and places them again, in the given order.
func (p *Pool) replanJobs(back []*job) {
	for _, j := range back {
		p.unlinkJob(j)
	}
	for _, j := range back {
		if j.place == nowhere { // a limit may have blocked this job after an earlier job of the list was granted
			p.placeJob(j)
			p.matchWorkers()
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

// markIdle makes a worker idle.
func (p *Pool) markIdle(w *worker) {
	if w.idleTurn == 0 {
		p.turn++
		w.idleTurn = p.turn
	}
	w.idleFree = w.freeSlots()
	w.idle = true
	p.idleFree += w.idleFree
	for _, c := range w.fits {
		c.addIdleWorker(w)
	}
}

// unmarkIdle removes a worker from the idle indexes. The worker keeps its idleTurn, and so its
// position among the idle workers.
func (p *Pool) unmarkIdle(w *worker) {
	if !w.idle {
		return
	}
	for _, c := range w.fits {
		c.removeIdleWorker(w)
	}
	p.idleFree -= w.idleFree
	w.idle = false
}

// requeueWorker makes a worker look for work in the next matchWorkers.
func (p *Pool) requeueWorker(w *worker) {
	p.unmarkIdle(w)
	if w.enqueued || !w.isActive() {
		return
	}
	w.enqueued = true
	p.workerQueue = append(p.workerQueue, w)
}

// isOClusterWorker reports whether the worker is one of OCluster's, behind the gateway.
func (w *worker) isOClusterWorker() bool {
	return slices.Contains(w.labels, fsm.Label{Name: jobkind.OClusterLabel, Value: "yes"})
}
