package plan

import (
	"fmt"
	"strconv"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

// Need and Job are what callers tell the planner about a job, and job is the planner's own record of it.
//
// A pool shares its slots by one of two rules (shareRule). The load rule serves the client with the lowest load
// (usage.go), and OCluster's rule the job with the earliest fair start time.
//
// Under OCluster's rule, a job with a higher priority takes the turn of an earlier job of its client: the two
// trade their places in the queue, until the state does the same or the grant fails. A wide job is a job that
// needs more slots than any worker has free. A job backfills for it if it runs meanwhile in the slots that a
// worker keeps free for the wide job.

// Need describes what a job requires of its worker.
type Need struct {
	Kind        string           // kind of job, such as "command"; empty: any worker takes it
	Slots       uint32           // at least 1
	Labels      []fsm.Label      // a worker must have all of them; sorted by name
	Key         string           // id of the key that its secrets are encrypted to; empty: it has none
	Avoid       []string         // workers that should not run it while others can; sorted
	Features    jobkind.Features // a worker must support all of them
	Worker      string           // the only worker that can run it; empty: any
	Interactive bool             // the job may use a worker's extra slots
	Request     *Request         // the job's resource limits; nil: none

	// LackedAccess has the workers that it avoids even while the others are only unready, sorted; see unready.go.
	LackedAccess []string

	client         string // set by needOf: the job also avoids this client's suspects
	avoidsHandBack bool   // set by needOf
}

// Job holds the properties of a queued job that affect decisions.
type Job struct {
	ID        fsm.JobID
	Urgent    bool
	FairStart int64 // ms
	QueuedAt  int64 // when it was submitted, or its last attempt ended, in ms
	WaitLimit int64 // ms; 0: none
	Client    string
	Hint      string // cache hint; empty: none
	Priority  uint32 // orders the job among its client's jobs
	GoesFirst bool   // the job starts before its client's other jobs with the same priority
	Need      Need
	Lost      []string // workers that were lost while running the job; they are never preferred
	FailedOn  string   // for a rerun: the worker on which the original job failed; treated like those in Lost
	MovedFrom string   // the worker that the job has just left for a free one; it is in Lost too
	RoomOn    string   // the worker that has freed disk space for the job; preferred like a worker with its cache
	Branch    *Branch  // nil: the job has no copies of caches of its own

	Concurrency string // concurrency key; empty: none
	AtMost      uint32 // how many jobs with that key may run at once

	unreadyWaitSpent int64 // ms; set by originalJob, so that the wait does not begin again
}

// place says where a job waits.
type place uint8

const (
	nowhere       place = iota
	waiting             // in the backlog
	limited             // held back by a concurrency limit
	awaitingSlots       // in the backlog, while a worker reserves free slots for it
	reserved            // in one worker's own queue
	awaiting            // kept for a worker that has not reached the new leader yet
	granted             // proposed; the outcome is not known yet
)

// job is the planner's record of a job. Its fields are grouped by the places in which they are valid.
type job struct {
	// Valid in every place.
	id        fsm.JobID
	place     place
	client    string
	usage     *usage // the usage of the job's client
	class     *class
	request   *Request // as in Need; the class's request may be rounded up or nil
	hint      string
	branch    *Branch
	roomOn    string // the worker that has freed disk space for the job
	movedFrom string // the worker that the job has just left for a free one
	queuedAt  int64  // when it was submitted, or its last attempt ended, in ms
	waitLimit int64  // how long it may wait, in ms; 0: no limit
	key       string // concurrency key; empty: none
	keyMax    int

	// The job's order among the others. Valid in every place.
	fairStart      int64 // the time that orders the job (see shareRule.placeOf); after a trade, the other job's time
	stateFairStart int64 // the fair start time in the state
	tradedWith     *job  // the job that it traded places with, or nil
	priority       uint32
	rank           uint32 // orders the job among its client's jobs; see updateRank
	urgent         bool
	goesFirst      bool // it starts before its client's other jobs with the same priority
	blocksOthers   bool // jobs of other clients have had to wait behind this job at its concurrency key

	// Times in ms that are 0 until they are set. They stay when the job changes its place or its grant fails,
	// so that its waits do not begin again.
	reservedAt       int64 // when the job began to wait for a cache
	fullPoolDeadline int64 // when it stops waiting for a cache even in a full pool
	passedOverAt     int64 // when smaller jobs were first allowed to overtake it

	// Valid in every place before granted: the job's queue at each stage of limits (see keyStage). It is nil
	// for a stage that has no limit for the job, or that the job has not reached.
	admissionQueues [stages]*admissionQueue

	// Valid in awaitingSlots, reserved and granted, and otherwise nil.
	worker *worker // the worker that reserves slots for the job, or that it is reserved for or granted to

	// Valid in reserved.
	cost         int64 // what the job adds to its worker's workload
	idleDeadline int64 // the time from which any idle worker may take the job, in ms; 0: never

	// Valid in awaiting.
	awaited *expectedWorker // the worker that the job is kept for

	// Valid in granted.
	occupancy occupancy // the slots that the job takes
	fillsFor  fsm.JobID // the wide job that this job backfills for; 0: none
	requeued  *Job      // set if it was queued again before the outcome of its grant was known
	isCounted bool      // the grant is counted in usage.held
}

// originalJob returns the job as it is in the state.
func (p *Pool) originalJob(j *job) *Job {
	c := j.class
	return &Job{
		ID:          j.id,
		Urgent:      j.urgent,
		FairStart:   j.stateFairStart,
		QueuedAt:    p.toClusterTime(j.queuedAt),
		WaitLimit:   j.waitLimit,
		Client:      j.client,
		Hint:        j.hint,
		Priority:    j.priority,
		Concurrency: j.key,
		AtMost:      uint32(j.keyMax),
		Lost:        p.lost[j.id],
		GoesFirst:   j.goesFirst,
		RoomOn:      j.roomOn,
		MovedFrom:   j.movedFrom,
		Branch:      j.branch,

		unreadyWaitSpent: p.unreadyWaits[j.id].spent,

		Need: Need{
			Kind:        c.kind,
			Slots:       uint32(c.slots),
			Labels:      c.labels,
			Key:         c.secretsKey,
			Avoid:       c.ownAvoid,
			Features:    c.features,
			Worker:      c.worker,
			Interactive: c.interactive,
			Request:     j.request,

			LackedAccess: c.lackedAccess,
		},
	}
}

// updateRank computes the job's rank. It refines fsm.Rank: among jobs with the same fsm.Rank, a job
// that blocks other clients goes first.
func (j *job) updateRank() {
	j.rank = 2 * fsm.Rank(j.priority, j.goesFirst)
	if j.blocksOthers {
		j.rank++
	}
}

// inPlaceOf returns the lower-ranked job whose queue position j has taken in a trade, or nil.
func (j *job) inPlaceOf() *job {
	if j.tradedWith != nil && j.tradedWith.rank < j.rank {
		return j.tradedWith
	}
	return nil
}

// outranks reports whether j goes before another job of the same client and urgency because of its rank.
func (j *job) outranks(o *job) bool {
	return j.client == o.client && j.urgent == o.urgent && j.rank > o.rank
}

// rankLess is the order of one client's jobs under the load rule: urgent jobs first, then by rank and id.
func rankLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.rank != b.rank:
		return a.rank > b.rank
	}
	return a.id < b.id
}

// backlogLess is the order of OCluster's rule: urgent jobs first, then by fair start time and id.
// Under the load rule all fair start times are 0.
func backlogLess(a, b *job) bool {
	switch {
	case a.urgent != b.urgent:
		return a.urgent
	case a.fairStart != b.fairStart:
		return a.fairStart < b.fairStart
	default:
		return a.id < b.id
	}
}

func (j *job) slotsOn(w *worker) int { return j.class.slotsOn(w) }

// classKey returns the name of the class for these needs.
func (n Need) classKey() string {
	needsAbilities := len(n.Labels) > 0 || n.Key != "" || n.Features != 0
	choosesWorkers := len(n.Avoid)+len(n.LackedAccess) > 0 || n.Worker != "" || n.client != ""
	isSpecial := n.Interactive || n.Request != nil
	if !needsAbilities && !choosesWorkers && !isSpecial {
		return n.Kind + "\x00" + strconv.Itoa(n.slotsNeeded())
	}
	key := append([]byte(n.Kind), 0)
	key = strconv.AppendInt(key, int64(n.slotsNeeded()), 10)
	for _, l := range n.Labels {
		key = append(key, 0)
		key = append(key, l.Name...)
		key = append(key, '=')
		key = append(key, l.Value...)
	}
	if n.Key != "" {
		key = append(key, "\x00\x00"...)
		key = append(key, n.Key...)
	}
	if n.Features != 0 {
		key = append(key, "\x00\x00\x00"...)
		key = strconv.AppendUint(key, uint64(n.Features), 16)
	}
	if n.avoidsHandBack {
		key = append(key, "\x00-"...)
	}
	if n.Interactive {
		key = append(key, "\x00+"...)
	}
	if n.Request != nil {
		key = fmt.Appendf(key, "\x00#%v", *n.Request)
	}
	if n.Worker != "" {
		key = append(key, "\x00@"...)
		key = append(key, n.Worker...)
	}
	if n.client != "" {
		key = append(key, "\x00?"...)
		key = append(key, n.client...)
	}
	for _, name := range n.Avoid {
		key = append(key, "\x00!"...)
		key = append(key, name...)
	}
	for _, name := range n.LackedAccess {
		key = append(key, "\x00~"...)
		key = append(key, name...)
	}
	return string(key)
}

func (n Need) slotsNeeded() int { return int(max(n.Slots, 1)) }
