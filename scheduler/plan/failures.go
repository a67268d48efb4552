package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// This file records what has failed where. Failures alone say nothing about a worker, since a bad commit
// fails too. They only make it a suspect, so that other workers get the work (suspect.go). If the work
// succeeds there, the worker is blamed (blame.go), and held back (holdback.go).

// FailingAfter is how many attempts must fail on a worker before it is suspected, and before it is blamed.
const FailingAfter = 5

const (
	// firstPause and maxPause are how long a failing worker is left out, in ms.
	firstPause = 60_000
	maxPause   = 30 * 60_000

	// maxEvidence is how many of a client's failures on a worker are remembered.
	maxEvidence = 64
	// maxTallies limits the tallies of all work together. Much work never returns.
	maxTallies = 100_000
	// maxTalliedRuns is the number of runs at which a tally is halved, so that old results fade.
	maxTalliedRuns = 64
)

// workerRecord describes the failures on one worker. It outlasts the worker's connections.
type workerRecord struct {
	inARow int               // attempts that have failed since the last success
	doubts map[string]*doubt // by client
	blame  *blame            // nil: the worker is not blamed
}

// doubt exists while more of a client's recent attempts on a worker have failed than succeeded.
type doubt struct {
	excess    int       // failures less successes, at most FailingAfter
	evidence  []failure // the failures that nothing has explained yet
	pause     pause     // while it lasts, the client's jobs avoid the worker
	nextTrial int64     // they also do until then

	hasSuccessElsewhere bool // since the pause began
}

// failure is a failed attempt. Job ids stand for the order of commits.
type failure struct {
	job  fsm.JobID
	work *workResults
}

// isConfirmed reports whether the same job, or a later one with the same work, has succeeded.
func (f failure) isConfirmed() bool { return f.job <= f.work.lastSuccess }

// workResults describes how one work has ended since its first failure.
type workResults struct {
	client      string
	lastSuccess fsm.JobID
	tallies     map[string]tally // by worker
}

type tally struct{ runs, failures int }

// pause is a time for which a worker is left out.
type pause struct{ length, end int64 }

// extend begins a pause that is twice as long as the last, unless the failed attempt was already running
// during that one, and so tells nothing new.
func (s *pause) extend(a *fsm.Attempt) {
	if a.Started >= s.end {
		s.length = min(max(2*s.length, firstPause), maxPause)
		s.end = a.Ended + s.length
	}
}

// isAtDesk reports whether a person works in the job. Failures are normal there.
func isAtDesk(j *fsm.Job) bool { return j.Interactive || jobkind.IsWorkspaceHint(j.Hint) }

// MayBeWorkersFault reports whether an outcome of a job counts against the worker.
func MayBeWorkersFault(j *fsm.Job, o *pb.Outcome) bool {
	isFailure := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR
	return isFailure && o.MemoryKill != pb.MemoryKill_MEMORY_KILL_OWN_LIMIT && !isAtDesk(j)
}

// recordOutcome notes how an attempt has ended. It must run before the attempt's slots are freed.
func (p *Pool) recordOutcome(j *fsm.Job, a *fsm.Attempt) {
	switch {
	case MayBeWorkersFault(j, a.Outcome):
		p.recordFailure(j, a)
		p.addCacheFailure(j.Hint, a.Worker)
	case a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && !isAtDesk(j):
		p.clearCacheFailures(j.Hint, a.Worker)
		p.recordSuccess(j, a)
	}
}

func (p *Pool) recordFailure(j *fsm.Job, a *fsm.Attempt) {
	r, d := p.openDoubt(a.Worker, j.Client)
	r.inARow++
	d.excess = min(d.excess+1, FailingAfter)
	failed := failure{j.ID, p.openResults(j)}
	p.tallyRun(failed.work, a.Worker, 1)
	isSuspect := r.isSuspect(j.Client)
	isJobsFault := isSuspect && p.failsOnMostWorkers(j.Client)
	switch {
	case r.blame != nil:
		p.extendBlame(r.blame, failed, a)
	case isSuspect && !isJobsFault && p.provesFault(failed, a.Worker):
		p.beginBlame(r, a)
	}
	d.evidence = append(d.evidence[max(len(d.evidence)+1-maxEvidence, 0):], failed)
	if isJobsFault {
		p.dropSuspicions(j.Client)
	} else if isSuspect {
		p.avoidSuspect(j.Client, d, a)
	}
}

func (p *Pool) recordSuccess(j *fsm.Job, a *fsm.Attempt) {
	if len(p.results)+len(p.records) == 0 {
		return
	}
	results := p.results[work.Identify(j, decodeSpec(j))] // nil: that work has not failed
	p.reviewBlame(j.Client, results, a)
	if r, ok := p.records[a.Worker]; ok {
		p.reduceDoubt(r, j, results, a)
		r.inARow = 0
		if len(r.doubts) == 0 && r.blame == nil {
			delete(p.records, a.Worker)
		}
	}
	for _, suspect := range p.suspects[j.Client].all {
		p.records[suspect].doubts[j.Client].hasSuccessElsewhere = true
	}
	if results != nil {
		before := results.lastSuccess
		results.lastSuccess = max(before, j.ID)
		p.tallyRun(results, a.Worker, 0)
		p.retrySuspects(results, before, a.Ended)
	}
}

// reduceDoubt counts a success on a worker. If the same work had failed there, the jobs were at fault.
func (p *Pool) reduceDoubt(r *workerRecord, j *fsm.Job, results *workResults, a *fsm.Attempt) {
	d, ok := r.doubts[j.Client]
	if !ok {
		return
	}
	if slices.ContainsFunc(d.evidence, func(f failure) bool { return f.work == results && f.job <= j.ID }) {
		if r.isSuspect(j.Client) {
			p.dropSuspicions(j.Client)
		}
		for _, other := range r.doubts {
			other.evidence = nil
		}
	}
	d.excess--
	if d.excess == 0 || a.Started >= d.pause.end {
		p.stopAvoiding(j.Client, a.Worker)
	}
	if d.excess == 0 {
		delete(r.doubts, j.Client)
	}
}

// openDoubt returns the record of a worker and a client's doubt in it, and creates them if necessary.
func (p *Pool) openDoubt(worker, client string) (*workerRecord, *doubt) {
	r, ok := p.records[worker]
	if !ok {
		r = &workerRecord{doubts: map[string]*doubt{}}
		p.records[worker] = r
	}
	if r.doubts[client] == nil {
		r.doubts[client] = &doubt{}
	}
	return r, r.doubts[client]
}

// openResults returns the results of a job's work, and creates them if necessary.
func (p *Pool) openResults(j *fsm.Job) *workResults {
	if p.tallyCount >= maxTallies { // work that is still in use comes back with its next failure
		clear(p.results)
		p.tallyCount = 0
	}
	key := work.Identify(j, decodeSpec(j))
	if p.results[key] == nil {
		p.results[key] = &workResults{client: j.Client, tallies: map[string]tally{}}
	}
	return p.results[key]
}

// tallyRun counts one run on a worker. failures is 0 or 1.
func (p *Pool) tallyRun(results *workResults, worker string, failures int) {
	t, ok := results.tallies[worker]
	if !ok {
		p.tallyCount++
	}
	if t.runs == maxTalliedRuns {
		t = tally{t.runs / 2, t.failures / 2}
	}
	results.tallies[worker] = tally{t.runs + 1, t.failures + failures}
}

// ClearFailures forgets what has failed on a worker, as after a repair.
func (p *Pool) ClearFailures(worker string) {
	for hint := range p.cacheFailures {
		p.clearCacheFailures(hint, worker)
	}
	for _, results := range p.results {
		if _, ok := results.tallies[worker]; ok {
			results.tallies[worker] = tally{}
		}
	}
	p.forgetRecord(worker)
}

// forgetRecord ends all doubts about a worker, and its blame.
func (p *Pool) forgetRecord(worker string) {
	if _, ok := p.records[worker]; !ok {
		p.matchWorkers()
		return
	}
	p.Batch(func() {
		delete(p.records, worker)
		p.reviewHolds()
		p.reviewSuspects()
	})
}

// ShowStreak describes a worker whose latest attempts have all failed, for whatever reason. It returns nil
// for any other.
func (p *Pool) ShowStreak(worker string) *pb.FailureStreak {
	r, ok := p.records[worker]
	if !ok || r.inARow < FailingAfter {
		return nil
	}
	blamed := p.ShowBlame(worker)
	return &pb.FailureStreak{Failures: uint32(r.inARow), HeldBack: blamed.GetHeldBack(), NextTryMsFromNow: blamed.GetNextTryMsFromNow()}
}
