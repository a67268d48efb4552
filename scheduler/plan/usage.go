package plan

import (
	"math"
	"slices"

	"github.com/tidwall/btree"
)

// A client's load is the slots that it holds now, plus recentWeight times the slots that it has recently held
// on average, divided by its rate. The rate is the client's weight in the pool. Under the load rule, a free
// slot goes to the client with the lowest load.

const (
	// usageHalfLife is the time, in ms, after which the slots that a client held count half.
	usageHalfLife = 5 * 60_000
	// recentWeight is how much more the recent average counts than the slots that are held now.
	recentWeight = 3
	// ageInterval is how often the averages of all clients are brought up to date, in ms.
	ageInterval = 5000
	// ageTimePerClient lengthens ageInterval in a pool with thousands of clients, to this many ms
	// per client.
	ageTimePerClient = 3
	// negligibleUsage is the average below which a client without jobs is forgotten.
	negligibleUsage = 0.005
)

// usage records the slots that one client holds and has recently held. It is kept under both rules,
// and only in the leader's memory: a new leader begins the averages at zero.
type usage struct {
	client        string
	no            uint64  // sequence number, in the order in which clients appeared
	held          int     // slots of leases and of grants in flight
	interactive   int     // the part of held that is for interactive jobs
	reservedSlots int     // slots that workers are reserving for the client's wide jobs
	recent        float64 // the average of held, as of asOf
	asOf          int64
	rate          float64
	load          float64 // loadWith(held)
	lastStart     uint64  // usageTable.starts when the client last got a slot; 0: never

	byLabels []*labelUsage

	jobs   *btree.BTreeG[*job] // all of the client's jobs in the planner, sorted by rankLess
	queues []*clientQueue      // under the load rule: the client's queues in the classes' backlogs
}

// loadWith returns the client's load if it held that many slots. Slots reserved for its wide jobs count as if the
// client had held them for a long time. Otherwise it would take one worker after another until the
// first of its wide jobs started.
func (u *usage) loadWith(held int) float64 {
	return (float64(held+(1+recentWeight)*u.reservedSlots) + recentWeight*u.recent) / u.rate
}

func (u *usage) adjustReservedSlots(slots int) {
	u.reservedSlots += slots
	u.updateLoad()
}

// recentAt returns the average at a later time, if held does not change until then.
func (u *usage) recentAt(now int64) float64 {
	if now == u.asOf {
		return u.recent
	}
	return ageAverage(u.recent, u.held, now-u.asOf)
}

// ageAverage returns an average after the given slots have been held for elapsed ms.
func ageAverage(recent float64, held int, elapsed int64) float64 {
	kept := math.Exp2(-float64(elapsed) / usageHalfLife)
	return recent*kept + float64(held)*(1-kept)
}

func (u *usage) ageTo(now int64) {
	if now != u.asOf {
		for _, part := range u.byLabels {
			part.recent = ageAverage(part.recent, part.held, now-u.asOf)
		}
	}
	u.recent = u.recentAt(now)
	u.asOf = now
	u.load = u.loadWith(u.held)
}

func (u *usage) hasJobs() bool { return u.held > 0 || u.jobs.Len() > 0 }

// updateLoad recomputes the client's load and its position in the backlogs, after its slots, rate
// or last start have changed.
func (u *usage) updateLoad() {
	u.load = u.loadWith(u.held)
	for _, q := range u.queues {
		q.updateTurn()
	}
}

// usageTable holds the usages of a pool's clients.
type usageTable struct {
	byClient     map[string]*usage
	rates        map[string]float64 // by client, for the clients whose rate is not 1
	lastNo       uint64             // the number of the newest usage
	starts       uint64             // counts grants and leases
	watchedSince int64              // when the first usage was created
	agedAt       int64              // when all usages were last brought up to date
}

// getOrAdd returns a client's usage, and creates it if necessary.
func (t *usageTable) getOrAdd(client string, now int64) *usage {
	u, ok := t.byClient[client]
	if !ok {
		if t.lastNo == 0 {
			t.watchedSince = now
		}
		t.lastNo++
		u = &usage{client: client, no: t.lastNo, asOf: now, rate: t.rateOf(client), jobs: newTree(rankLess)}
		t.byClient[client] = u
	}
	return u
}

func (t *usageTable) rateOf(client string) float64 {
	if rate, ok := t.rates[client]; ok {
		return rate
	}
	return 1
}

// SetClientRate changes a client's weight, also for jobs that already wait. The default is 1.
func (p *Pool) SetClientRate(client string, rate float64) { p.usages.setRate(client, rate) }

func (t *usageTable) setRate(client string, rate float64) {
	t.rates[client] = rate
	if rate == 1 {
		delete(t.rates, client)
	}
	if u, ok := t.byClient[client]; ok {
		u.rate = rate
		u.updateLoad()
	}
}

// adjustHeldSlots changes the slots that a client holds. An increase counts as a start.
func (t *usageTable) adjustHeldSlots(u *usage, slots int, isInteractive bool, now int64) {
	u.ageTo(now)
	u.held += slots
	if isInteractive {
		u.interactive += slots
	}
	if slots > 0 {
		u.lastStart = t.countStart()
	}
	u.updateLoad()
}

// countStart returns a number that is higher than those of all earlier starts.
func (t *usageTable) countStart() uint64 {
	t.starts++
	return t.starts
}

// countGrant counts a grant in flight as held slots, until uncountGrant.
func (t *usageTable) countGrant(j *job, now int64) {
	j.isCounted = true
	t.adjustHeldSlots(j.usage, j.occupancy.slots, j.class.interactive, now)
}

// uncountGrant undoes countGrant, when the grant has failed or its lease is counted instead.
func (t *usageTable) uncountGrant(j *job, now int64) {
	if j.isCounted {
		j.isCounted = false
		t.adjustHeldSlots(j.usage, -j.occupancy.slots, j.class.interactive, now)
	}
}

// age updates all averages once per ageInterval, and forgets clients that have long been idle.
// It reports whether it did. The backlogs must then be reordered.
func (t *usageTable) age(now int64) (hasAged bool) {
	if now-t.agedAt < max(ageInterval, ageTimePerClient*int64(len(t.byClient))) {
		return false
	}
	t.agedAt = now
	for client, u := range t.byClient {
		u.ageTo(now)
		u.byLabels = slices.DeleteFunc(u.byLabels, func(part *labelUsage) bool { return part.held == 0 && part.recent < negligibleUsage })
		if !u.hasJobs() && u.recent < negligibleUsage {
			delete(t.byClient, client)
		}
	}
	return true
}

// reset removes all jobs and leases from the usages. The averages stay.
func (t *usageTable) reset(now int64) {
	for _, u := range t.byClient {
		u.ageTo(now)
		u.held = 0
		u.interactive = 0
		u.reservedSlots = 0
		u.queues = nil
		for _, part := range u.byLabels {
			part.held = 0
		}
		u.jobs.Clear()
		u.updateLoad()
	}
}
