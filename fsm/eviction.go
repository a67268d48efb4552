package fsm

import (
	"github.com/weirbuild/weir/proto/pb"
)

// An eviction that forfeits an attempt's artifacts is final: the job does not begin to wait for them, and
// a wait that has begun ends. The command's exit still counts if it is a result without those files.
// Otherwise the attempt stays an evicted one, which does not count towards the pool's limit.

// evictAwaitingJob ends a job's wait for artifacts because an operator has evicted the job.
func (s *State) evictAwaitingJob(j *Job, reason string) Result {
	e := announcedEnding(j)
	e.outcome = withNote(e.outcome, "an eviction has ended the wait for its artifacts", reason)
	e = asEviction(e, e.outcome.Message)
	e.forfeitsArtifacts = true
	a := j.Last()
	return Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Outcome: s.replaceEnding(j, e, a.Phases)}
}

// asEviction returns the ending of an evicted attempt whose command has exited. A result stays as it
// is, and so does a failure that the machine explains.
func asEviction(e ending, message string) ending {
	if isResult(e.outcome.GetKind()) || isBlamedOnMachine(e.outcome) {
		return e
	}
	e.outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Message: clipText(message, MaxReasonLen), Command: e.outcome.GetCommand()}
	return e
}
