package plan

import (
	"iter"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
	"github.com/weirbuild/weir/scheduler/plan/failures"
)

// This file passes the outcomes of attempts to package failures, whose comment explains when a worker
// is a suspect, avoided, blamed or held back. suspect.go, holdback.go and failedcache.go act on its
// answers.

// FailingAfter is how many attempts must fail on a worker before the worker is suspected, and
// before it is blamed.
const FailingAfter = failures.Threshold

// isInteractiveOrWorkspace reports whether a person is working in the job: it is interactive or uses a workspace.
// Failures are normal in such jobs.
func isInteractiveOrWorkspace(j *fsm.Job) bool {
	return j.Interactive || jobkind.IsWorkspaceHint(j.Hint)
}

// MayBeWorkersFault reports whether the outcome of one of a job's attempts counts against the worker.
func MayBeWorkersFault(j *fsm.Job, no fsm.AttemptNo, o *pb.Outcome) bool {
	isFailure := o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED || o.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR
	if !isFailure || o.MemoryKill == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT || isInteractiveOrWorkspace(j) {
		return false
	}
	return !work.FollowsLackOfAccess(j, no, o)
}

// recordOutcome notes how an attempt has ended. It must run before the attempt's slots are freed.
func (p *Pool) recordOutcome(j *fsm.Job, a *fsm.Attempt) {
	if mayLeaveBranchCopy(a) && !isInteractiveOrWorkspace(j) {
		p.branchWorkers.recordWorker(branchOf(j), a.Worker)
	}
	switch {
	case MayBeWorkersFault(j, a.No, a.Outcome):
		p.recordFailure(p.describeAttempt(j, a))
		if !a.NeverStarted { // otherwise it has not used the cache
			p.recordCacheFailure(j.Hint, a.Worker)
		}
	case a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && !isInteractiveOrWorkspace(j):
		p.failedCaches.RecordSuccess(j.Hint, a.Worker)
		if !p.failures.IsEmpty() { // saves decoding the spec
			p.recordSuccess(p.describeAttempt(j, a))
		}
	}
}

func (p *Pool) describeAttempt(j *fsm.Job, a *fsm.Attempt) failures.Attempt {
	spec := decodeSpec(j)
	return failures.Attempt{
		Job: j.ID, Work: work.Identify(j, spec), Spec: spec, Worker: a.Worker,
		Started: p.fromClusterTime(a.Started), Ended: p.fromClusterTime(a.Ended),
	}
}

func (p *Pool) recordFailure(a failures.Attempt) {
	hasBlameBegun := p.failures.RecordFailure(a)
	if hasBlameBegun || p.overtakesHeldBack(a.Worker) {
		p.updateHeldBack()
	}
	w, ok := p.workers[a.Worker]
	maySuspect := p.policy.HoldBack && ok && !w.isHeldBack // a worker that is held back has pauses of its own
	p.failures.JudgeFailure(a, maySuspect)
	p.applySuspects(a.Work.Client)
}

func (p *Pool) recordSuccess(a failures.Attempt) {
	hasBlameEnded := p.failures.RecordSuccess(a)
	if hasBlameEnded {
		p.reviewFailingWorkers()
	}
	p.applySuspects(a.Work.Client)
	p.failures.ConfirmFailures(a, p.now)
	p.applySuspects(a.Work.Client)
}

// ClearFailures forgets what has failed on a worker, as after a repair.
func (p *Pool) ClearFailures(worker string) {
	p.failedCaches.Forget(worker)
	hadFailures := p.failures.Forget(worker)
	if hadFailures {
		p.reviewFailingWorkers()
	} else {
		p.matchWorkers()
	}
}

// reviewFailingWorkers plans again after a worker has been cleared of all suspicion and blame.
func (p *Pool) reviewFailingWorkers() {
	p.Batch(func() {
		p.updateHeldBack()
		p.reviewSuspects()
	})
}

// trackerView implements failures.Pool.
type trackerView struct{ pool *Pool }

func (v trackerView) ActiveWorkers() iter.Seq[string] { return v.findWorkers((*worker).isActive) }

func (v trackerView) WorkersRunning(client string, since int64) iter.Seq[string] {
	return v.findWorkers(func(w *worker) bool {
		return slices.ContainsFunc(w.held, func(l *lease) bool { return l.client == client && !l.interactive && l.started >= since })
	})
}

func (v trackerView) QueueLength(client string) int {
	u, ok := v.pool.usages.byClient[client]
	if !ok || firstMatching(u.jobs, func(j *job) bool { return j.place == waiting }) == nil {
		return 0
	}
	return u.jobs.Len()
}

func (v trackerView) findWorkers(isWanted func(*worker) bool) iter.Seq[string] {
	return func(yield func(string) bool) {
		for name, w := range v.pool.workers {
			if isWanted(w) && !yield(name) {
				return
			}
		}
	}
}
