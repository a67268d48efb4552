package plan

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// This file records which work has failed on which worker. Failures alone prove nothing about a
// worker, since a bad commit fails too. They only make the worker a suspect, so that other workers
// get the work (suspect.go). If the work succeeds on those, the worker is blamed (blame.go) and
// held back (holdback.go).

// FailingAfter is how many attempts must fail on a worker before the worker is suspected, and
// before it is blamed.
const FailingAfter = 5

const (
	// firstPause and maxPause are the shortest and the longest time for which a failing worker is
	// avoided, in ms.
	firstPause = 60_000
	maxPause   = 30 * 60_000

	// maxEvidence is how many of a client's failures on a worker are remembered.
	maxEvidence = 64
	// maxTallies limits the total number of tallies, one for each pair of work and worker. A variant
	// counts as a tally too. Much work is never submitted again.
	maxTallies = 100_000
	// maxTalliedRuns is the number of runs at which a tally is halved, so that old results fade.
	maxTalliedRuns = 64
)

// workerRecord describes the failures on one worker. It is kept when the worker disconnects.
type workerRecord struct {
	inARow           int                        // attempts that have failed since the last success
	failuresByClient map[string]*clientFailures // by client
	blame            *blame                     // nil: the worker is not blamed
}

// clientFailures tracks one client's failures on one worker. It exists while more of the client's recent
// attempts there have failed than succeeded.
type clientFailures struct {
	excess    int       // failures minus successes, at most FailingAfter
	evidence  []failure // the failures that have not been traced to the jobs themselves
	pause     pause     // during this pause, the client's jobs avoid the worker
	nextTrial int64     // the client's jobs also avoid the worker until this time

	hasSuccessElsewhere bool // a job of the client has succeeded on another worker since the pause began
}

// failure is a failed attempt. A job with a higher id is assumed to build a later commit.
type failure struct {
	job     fsm.JobID
	work    *workResults
	variant fsm.Digest // see work.IdentifyVariant
}

// isConfirmed reports whether the failure counts against the worker: the same job, or a later job
// with the same work, has since succeeded.
func (f failure) isConfirmed() bool { return f.job <= f.work.lastSuccess }

// workResults records the results of one piece of work, as identified by work.Key, since its first
// failure.
type workResults struct {
	client      string
	lastSuccess fsm.JobID
	tallies     map[string]tally // by worker

	lastSuccessByVariant map[fsm.Digest]fsm.JobID // for each variant that has failed; 0: none
}

type tally struct{ runs, failures int }

// pause is a period during which a failing worker is avoided.
type pause struct{ length, end int64 }

// extend begins a pause that is twice as long as the previous pause. It does nothing if the failed
// attempt started before the previous pause ended, because that failure is no new information.
func (s *pause) extend(a *fsm.Attempt) {
	if a.Started >= s.end {
		s.length = min(max(2*s.length, firstPause), maxPause)
		s.end = a.Ended + s.length
	}
}

// isInteractiveOrWorkspace reports whether a person is working in the job: it is interactive or uses a workspace.
// Failures are normal in such jobs.
func isInteractiveOrWorkspace(j *fsm.Job) bool {
	return j.Interactive || jobkind.IsWorkspaceHint(j.Hint)
}

// MayBeWorkersFault reports whether an outcome of a job counts against the worker.
func MayBeWorkersFault(j *fsm.Job, o *pb.Outcome) bool {
	isFailure := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR
	return isFailure && o.MemoryKill != pb.MemoryKill_MEMORY_KILL_OWN_LIMIT && !isInteractiveOrWorkspace(j)
}

// recordOutcome notes how an attempt has ended. It must run before the attempt's slots are freed.
func (p *Pool) recordOutcome(j *fsm.Job, a *fsm.Attempt) {
	a = &fsm.Attempt{Worker: a.Worker, Outcome: a.Outcome, Started: p.fromClusterTime(a.Started), Ended: p.fromClusterTime(a.Ended)}
	switch {
	case MayBeWorkersFault(j, a.Outcome):
		p.recordFailure(j, a)
		p.addCacheFailure(j.Hint, a.Worker)
	case a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && !isInteractiveOrWorkspace(j):
		p.clearCacheFailures(j.Hint, a.Worker)
		p.recordSuccess(j, a)
	}
}

func (p *Pool) recordFailure(j *fsm.Job, a *fsm.Attempt) {
	r, d := p.getOrAddClientFailures(a.Worker, j.Client)
	r.inARow++
	d.excess = min(d.excess+1, FailingAfter)
	failed := p.newFailure(j)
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
	spec := decodeSpec(j)
	results := p.results[work.Identify(j, spec)] // nil if this work has never failed
	p.reviewBlame(j.Client, results, a)
	if r, ok := p.records[a.Worker]; ok {
		p.countSuccess(r, j, results, a)
		r.inARow = 0
		if len(r.failuresByClient) == 0 && r.blame == nil {
			delete(p.records, a.Worker)
		}
	}
	for _, suspect := range p.suspects[j.Client].all {
		p.records[suspect].failuresByClient[j.Client].hasSuccessElsewhere = true
	}
	if results != nil {
		before := results.lastSuccess
		results.lastSuccess = max(before, j.ID)
		variant := work.IdentifyVariant(spec)
		if last, ok := results.lastSuccessByVariant[variant]; ok {
			results.lastSuccessByVariant[variant] = max(last, j.ID)
		}
		p.tallyRun(results, a.Worker, 0)
		p.retrySuspects(results, before, a.Ended)
	}
}

// countSuccess counts a success on a worker against its client's failures there. If the same work
// had failed on this worker, the jobs were at fault, so the evidence against the worker is dropped.
func (p *Pool) countSuccess(r *workerRecord, j *fsm.Job, results *workResults, a *fsm.Attempt) {
	d, ok := r.failuresByClient[j.Client]
	if !ok {
		return
	}
	if slices.ContainsFunc(d.evidence, func(f failure) bool { return f.work == results && f.job <= j.ID }) {
		if r.isSuspect(j.Client) {
			p.dropSuspicions(j.Client)
		}
		for _, other := range r.failuresByClient {
			other.evidence = nil
		}
	}
	d.excess--
	if d.excess == 0 || a.Started >= d.pause.end {
		p.stopAvoiding(j.Client, a.Worker)
	}
	if d.excess == 0 {
		delete(r.failuresByClient, j.Client)
	}
}

// getOrAddClientFailures returns a worker's record and its entry for a client, and creates them if necessary.
func (p *Pool) getOrAddClientFailures(worker, client string) (*workerRecord, *clientFailures) {
	r, ok := p.records[worker]
	if !ok {
		r = &workerRecord{failuresByClient: map[string]*clientFailures{}}
		p.records[worker] = r
	}
	if r.failuresByClient[client] == nil {
		r.failuresByClient[client] = &clientFailures{}
	}
	return r, r.failuresByClient[client]
}

// newFailure returns a job's failure. It creates the results of the job's work and variant if necessary.
func (p *Pool) newFailure(j *fsm.Job) failure {
	if p.tallyCount >= maxTallies { // work that is still in use is recorded again at its next failure
		clear(p.results)
		p.tallyCount = 0
	}
	spec := decodeSpec(j)
	key, variant := work.Identify(j, spec), work.IdentifyVariant(spec)
	if p.results[key] == nil {
		p.results[key] = &workResults{client: j.Client, tallies: map[string]tally{}, lastSuccessByVariant: map[fsm.Digest]fsm.JobID{}}
	}
	results := p.results[key]
	if _, ok := results.lastSuccessByVariant[variant]; !ok {
		results.lastSuccessByVariant[variant] = 0
		p.tallyCount++
	}
	return failure{j.ID, results, variant}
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

// forgetRecord removes a worker's record of failures, which ends all suspicion and blame of it.
func (p *Pool) forgetRecord(worker string) {
	if _, ok := p.records[worker]; !ok {
		p.matchWorkers()
		return
	}
	p.Batch(func() {
		delete(p.records, worker)
		p.updateHeldBack()
		p.reviewSuspects()
	})
}

// ShowStreak describes a worker whose last FailingAfter or more attempts have all failed, whether
// or not the worker is at fault. It returns nil for any other worker.
func (p *Pool) ShowStreak(worker string) *pb.FailureStreak {
	r, ok := p.records[worker]
	if !ok || r.inARow < FailingAfter {
		return nil
	}
	blamed := p.ShowBlame(worker)
	return &pb.FailureStreak{Failures: uint32(r.inARow), HeldBack: blamed.GetHeldBack(), NextTryMsFromNow: blamed.GetNextTryMsFromNow()}
}
