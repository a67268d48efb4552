package fsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/weirbuild/weir/proto/pb"
)

// A result is late if the cluster has ended its lease before the worker could report it. It counts as
// long as the job waits and no other attempt has been granted. So only one result ever counts, and a
// finished job never changes.

// MayCountLate reports whether a late result for this lease would count now, if its worker is not revoked.
func (s *State) MayCountLate(id LeaseID) bool {
	j, a, ok := s.Attempt(id)
	if !ok || !j.Waiting() || a.No != j.Last().No {
		return false
	}
	isUnanswered := !a.wasReported() && a.Late == nil
	return isUnanswered && s.mayBringLateResult(id, a.Outcome)
}

// mayBringLateResult reports whether a lease that the cluster ends with out can still give its job a result.
func (s *State) mayBringLateResult(id LeaseID, out *pb.Outcome) bool {
	return out.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_REVOKED && !s.BeforeRestore(id)
}

// finishLate handles a worker's report on an attempt that the cluster has ended. The attempt keeps its
// concurrency key and its log.
func (s *State) finishLate(j *Job, a *Attempt, reported *pb.Outcome, facts *pb.FinishFacts) Result {
	done := Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Recorded: true, Outcome: a.Outcome}
	hasExited := isOwnExit(reported)
	wasStopped := reported.GetCommand() == pb.CommandState_COMMAND_STATE_STOPPED && s.level >= StoppedLevel
	endsWait := j.AwaitsResult() && (wasStopped || reported.GetCommand() == pb.CommandState_COMMAND_STATE_NOT_STARTED)
	switch {
	case a.Late != nil:
		done.Repeat = true
	case s.isHolderRevoked(j, a):
		return refuseEndedLease(a)
	case hasExited && s.MayCountLate(a.Lease):
		// The attempt's files were removed when its lease ended.
		e := endingOf(reported, facts, facts.GetStoresFiles())
		if a.ArtifactsForfeited {
			e = asEviction(e, "the job was evicted before it had stored its files: "+a.Outcome.GetMessage())
		}
		done.Outcome = s.replaceEnding(j, e, measurementsOf(reported))
	case endsWait && s.MayCountLate(a.Lease):
		withFact := &pb.Outcome{Kind: a.Outcome.GetKind(), Message: a.Outcome.GetMessage(), Command: reported.GetCommand()}
		done.Outcome = s.replaceEnding(j, ending{outcome: withFact, isReported: true}, "")
	case hasExited:
		next := cloneJobAndAttempts(j)
		own, _ := next.Attempt(a.No)
		own.Late = outcomeOf(reported)
		s.storeJob(j, next)
	default:
		return refuseEndedLease(a)
	}
	return done
}

// isOwnExit reports whether an outcome tells of a command that has ended by itself, in a job that was not cancelled.
func isOwnExit(o *pb.Outcome) bool {
	hasExited := o.GetCommand() == pb.CommandState_COMMAND_STATE_SUCCEEDED || o.GetCommand() == pb.CommandState_COMMAND_STATE_FAILED
	return o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED || (hasExited && o.GetKind() != pb.OutcomeKind_OUTCOME_CANCELLED)
}

// lookupHolder returns the worker of an attempt, unless that has been forgotten or replaced since.
func (s *State) lookupHolder(j *Job, a *Attempt) (*Worker, bool) {
	w, ok := s.lookupWorker(j.Pool, a.Worker)
	return w, ok && w.Key == *a.Key
}

// isHolderRevoked reports whether the worker of an ended attempt is no longer trusted.
func (s *State) isHolderRevoked(j *Job, a *Attempt) bool {
	w, ok := s.lookupHolder(j, a)
	if !ok || a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_REVOKED {
		return true
	}
	c, ok := s.Capability(w.Capability)
	return ok && c.Revoked != 0
}

// replaceEnding decides again what follows the last attempt of a waiting job, as if the attempt had
// ended with e. It returns the outcome that it has recorded.
func (s *State) replaceEnding(j *Job, e ending, m Phases) *pb.Outcome {
	next := cloneJobAndAttempts(j)
	next.Announced = e.announced
	a := next.Last()
	if j.AwaitsArtifacts() {
		a.Ended = s.now // so that the upload does not count towards the job's wait limit
	}
	if a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_LOST && !j.AwaitsResult() {
		next.Failures-- // the loss no longer counts
	}
	v := s.decideSequel(next, e)
	a.Outcome = v.attempt
	a.Phases = m
	a.ArtifactsForfeited = a.ArtifactsForfeited || e.forfeitsArtifacts
	_, hasHolder := s.lookupHolder(j, a)
	mayHaveHint := hasHolder || s.level < ForgottenHintLevel
	if s.level >= LateHintLevel && a.MadeCache() && mayHaveHint {
		s.correctHint(j, a) // the end of the lease has removed the hint
	}
	runsNoMore := v.sequel == finish || v.sequel == giveUp || v.sequel == awaitResult
	if j.AwaitsResult() || runsNoMore {
		s.followVerdict(j, next, v)
		s.settleArtifacts(next, a)
		return v.attempt
	}
	// The job is on its way to the next attempt already.
	if v.sequel == retry {
		next.Failures++
	}
	s.storeJob(j, next)
	return v.attempt
}

// AwaitsResult reports whether the job cannot start, since it waits for a late result of its last attempt:
// it runs at most once, or see AwaitsArtifacts.
func (j *Job) AwaitsResult() bool {
	return j.State == pb.JobState_JOB_STATE_BACKOFF && j.NotBefore == 0
}

// AwaitingResults returns the jobs that wait for a late result. The leader ends each wait with FreePermit,
// or with EndArtifactWait.
func (s *State) AwaitingResults() iter.Seq[*Job] { return s.awaiting.all() }

// stopAwaiting finishes a job for which no late result has come.
func (s *State) stopAwaiting(j *Job) {
	v := s.decideSequel(j, ending{outcome: j.Last().Outcome, isReported: true})
	s.followVerdict(j, cloneJob(j), v)
}

// endWaitingAtMostOnce finishes all waiting at-most-once jobs after a restore, since they may have
// run in the part of the log that is lost. No job waits for artifacts any longer either.
func (s *State) endWaitingAtMostOnce() {
	s.endAllArtifactWaits()
	var ended []*Job
	for _, jobs := range []iter.Seq[*Job]{s.backlog.all(), s.backoff.all(), s.awaiting.all()} {
		for j := range jobs {
			if j.AtMostOnce {
				ended = append(ended, j)
			}
		}
	}
	slices.SortFunc(ended, func(a, b *Job) int { return cmp.Compare(a.ID, b.ID) })
	for _, j := range ended {
		s.refundCharge(j)
		s.finishJob(j, cloneJob(j), unknownOutcomeBecause("the cluster was restored to an earlier state"))
	}
}
