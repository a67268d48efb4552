package failures

import (
	"iter"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// Threshold is how many attempts must fail on a worker before the worker is suspected, and before
// it is blamed.
const Threshold = 5

const (
	// firstPause and maxPause are the shortest and the longest pause of a failing worker.
	firstPause = 60_000
	maxPause   = 30 * 60_000

	// maxEvidence is how many of a client's failures on a worker are remembered.
	maxEvidence = 64
)

// Attempt is an attempt that has ended.
type Attempt struct {
	Job     fsm.JobID   // a job with a higher id is assumed to build a later commit
	Work    work.Key    // includes the job's client
	Spec    *pb.JobSpec // tells the variants of the work apart; may be nil
	Worker  string
	Started int64
	Ended   int64
}

// Pool answers a Tracker's questions about the present. Its methods change nothing.
type Pool interface {
	// ActiveWorkers returns the workers that take jobs, in any order.
	ActiveWorkers() iter.Seq[string]
	// WorkersRunning returns the workers that run a job of the client that started at since or
	// later, in any order. It ignores interactive jobs.
	WorkersRunning(client string, since int64) iter.Seq[string]
	// QueueLength returns how many jobs of the client have not started. It returns 0 if none of
	// them could take a free worker.
	QueueLength(client string) int
}

// Tracker records which work has failed on which worker of a pool.
//
// It takes each outcome in two steps: RecordFailure and then JudgeFailure, or RecordSuccess and then
// ConfirmFailures. The planner acts on the first step before it takes the second, because the second
// depends on which workers are then held back or have got a trial job.
type Tracker struct {
	pool     Pool
	records  map[string]*workerRecord     // by worker, for the workers on which jobs have failed
	suspects map[string][]*clientFailures // by client, sorted by worker
	work     workTable
}

// workerRecord describes the failures on one worker. It is kept when the worker disconnects.
type workerRecord struct {
	inARow   int // attempts that have failed since the last success
	byClient map[string]*clientFailures
	blame    *Blame // nil: the worker is not blamed
}

// clientFailures tracks one client's failures on one worker. It exists while more of the client's
// recent attempts there have failed than succeeded.
type clientFailures struct {
	worker   string
	excess   int       // failures minus successes, at most Threshold
	evidence []failure // the failures that have not been traced to the jobs themselves

	// The remaining fields matter only while the worker is a suspect.
	pause               pause
	avoidedUntil        int64 // the end of the pause, or of the wait for the next trial job
	hasSuccessElsewhere bool  // a job of the client has succeeded on another worker since the pause began
}

// pause is a period during which a failing worker gets no jobs.
type pause struct{ length, end int64 }

// extend begins a pause that is twice as long as the previous pause. It does nothing if the failed
// attempt started before the previous pause ended, because that failure is no new information.
func (p *pause) extend(a Attempt) {
	if a.Started >= p.end {
		p.length = min(max(2*p.length, firstPause), maxPause)
		p.end = a.Ended + p.length
	}
}

// NewTracker returns a tracker that knows of no failures.
func NewTracker(pool Pool) *Tracker {
	return &Tracker{
		pool:     pool,
		records:  map[string]*workerRecord{},
		suspects: map[string][]*clientFailures{},
		work:     workTable{results: map[work.Key]*workResults{}},
	}
}

// IsEmpty reports whether the tracker knows of no failures. Successes need not be recorded then.
func (t *Tracker) IsEmpty() bool { return len(t.records)+len(t.work.results) == 0 }

// FailuresInARow returns how many attempts have failed on a worker since its last success.
func (t *Tracker) FailuresInARow(worker string) int {
	if r, ok := t.records[worker]; ok {
		return r.inARow
	}
	return 0
}

// RecordFailure counts a failure against its worker, and reports whether the worker's blame begins
// with it. Call JudgeFailure next.
func (t *Tracker) RecordFailure(a Attempt) (hasBlameBegun bool) {
	r, c := t.getOrAddRecord(a.Worker, a.Work.Client)
	r.inARow++
	c.excess = min(c.excess+1, Threshold)
	failed := t.work.addFailure(a)
	switch {
	case r.blame != nil:
		r.blame.countFailure(failed, a)
	case r.keepsFailing(a.Work.Client) && t.provesFault(failed, a.Worker) && !t.failsOnMostWorkers(a.Work.Client):
		r.blame = newBlame(r.confirmedFailures(), a)
		hasBlameBegun = true
	}
	c.evidence = appendRecent(c.evidence, failed, maxEvidence)
	return hasBlameBegun
}

// RecordSuccess counts a success in favour of its worker, and reports whether the worker's blame
// ends with it. The worker is then no longer a suspect of any client. Call ConfirmFailures next.
func (t *Tracker) RecordSuccess(a Attempt) (hasBlameEnded bool) {
	r, ok := t.records[a.Worker]
	if !ok {
		return false
	}
	results := t.work.results[a.Work] // nil if this work has never failed
	if r.blame != nil && r.blame.countSuccess(results, a) {
		t.removeRecord(a.Worker)
		return true
	}
	t.offsetFailure(r, results, a)
	r.inARow = 0
	if len(r.byClient) == 0 && r.blame == nil {
		t.removeRecord(a.Worker)
	}
	return false
}

// Forget forgets what has failed on a worker, as after a repair. It reports whether the worker had
// failures that still counted against it.
func (t *Tracker) Forget(worker string) (hadFailures bool) {
	t.work.clearTallies(worker)
	_, hadFailures = t.records[worker]
	if hadFailures {
		t.removeRecord(worker)
	}
	return hadFailures
}

// getOrAddRecord returns a worker's record and its entry for a client, and creates them if necessary.
func (t *Tracker) getOrAddRecord(worker, client string) (*workerRecord, *clientFailures) {
	r, ok := t.records[worker]
	if !ok {
		r = &workerRecord{byClient: map[string]*clientFailures{}}
		t.records[worker] = r
	}
	if r.byClient[client] == nil {
		r.byClient[client] = &clientFailures{worker: worker}
	}
	return r, r.byClient[client]
}

// removeRecord removes a worker's record, which ends all suspicion and blame of it.
func (t *Tracker) removeRecord(worker string) {
	for client, c := range t.records[worker].byClient {
		t.removeSuspect(client, c)
	}
	delete(t.records, worker)
}

// appendRecent appends an item to a list, and drops the oldest items if there are more than limit.
func appendRecent[T any](list []T, item T, limit int) []T {
	return append(list[max(len(list)+1-limit, 0):], item)
}
