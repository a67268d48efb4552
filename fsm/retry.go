package fsm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// afterAttempt decides what happens to a job after an attempt. next is a modifiable copy of j,
// already without its lease. The first rule that matches applies:
//
//   - The build failed with a retry exit code and was not cancelled: it is retried as in the last rule.
//   - The build has a result (succeeded, failed, timed out, cancelled): the job finishes with it.
//   - Cancellation was requested: the job finishes as cancelled.
//   - The worker's capability was revoked, or an operator evicted the job: it returns to its old place
//     in the backlog.
//   - The worker was lost, restarted or could not run it: the job returns to its old place after a
//     back-off, or finishes if it has used up the pool's attempts.
func (s *State) afterAttempt(j, next *Job, out *pb.Outcome) {
	switch {
	case j.Cancel == nil && j.retriesAfter(out):
		s.retryJob(j, next, out)
	case isResult(out.GetKind()):
		s.finishJob(j, next, out)
	case j.Cancel != nil:
		s.finishJob(j, next, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: j.Cancel.Reason})
	case out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_REVOKED, out.GetKind() == pb.OutcomeKind_OUTCOME_EVICTED:
		s.requeueJob(j, next)
	default:
		s.retryJob(j, next, out)
	}
}

func (s *State) retryJob(j, next *Job, out *pb.Outcome) {
	p, _ := s.pools.get(j.Pool)
	limits := p.Limits()
	next.Failures++
	if next.Failures >= limits.Attempts {
		s.finishJob(j, next, exhaustedOutcome(next, out))
		return
	}
	next.State = pb.JobState_JOB_STATE_BACKOFF
	next.NotBefore = s.now + backoffDelay(limits, next.Failures)
	s.storeJob(j, next)
	s.emitJob(JobBackoff, next)
}

// requeueJob returns a job to the backlog, with its old fair start time.
func (s *State) requeueJob(j, next *Job) {
	next.State = pb.JobState_JOB_STATE_QUEUED
	next.NotBefore = 0
	s.storeJob(j, next)
	s.emitJob(JobQueued, next)
}

// endBackoffs requeues the jobs whose back-off has elapsed.
func (s *State) endBackoffs() {
	for range dueBatch {
		j, ok := s.backoff.min()
		if !ok || j.NotBefore > s.now {
			return
		}
		s.requeueJob(j, cloneJob(j))
	}
}

// backoffDelay returns the wait after a number of failures. It doubles each time, up to a limit.
func backoffDelay(l *pb.PoolConfig, failures uint32) int64 {
	wait := l.BackoffMs
	for n := uint32(1); n < failures && wait < l.MaxBackoffMs; n++ {
		wait *= 2
	}
	return min(wait, l.MaxBackoffMs)
}

// retriesAfter reports whether the job is retried after this outcome.
func (j *Job) retriesAfter(out *pb.Outcome) bool {
	return out.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && slices.Contains(j.RetryExits, out.GetExitCode())
}

// exhaustedOutcome returns the outcome of a job that has no attempts left: the build's own if it
// has one, a worker error if the last worker reported one, otherwise lost.
func exhaustedOutcome(j *Job, out *pb.Outcome) *pb.Outcome {
	if isResult(out.GetKind()) {
		return out
	}
	kind := pb.OutcomeKind_OUTCOME_LOST
	if out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR {
		kind = out.GetKind()
	}
	return &pb.Outcome{Kind: kind, Message: clipText(describeAttemptEnds(j), MaxReasonLen)}
}

// describeAttemptEnds lists how each attempt of a job ended. The text is stored, so it must never
// change: see shownOutcome.
func describeAttemptEnds(j *Job) string {
	var b strings.Builder
	fmt.Fprintf(&b, "no attempt brought a result:")
	for i := range j.Attempts {
		a := &j.Attempts[i]
		fmt.Fprintf(&b, " %d on %s: %s", a.No, a.Worker, OutcomeName(a.Outcome.GetKind()))
		if m := a.Outcome.GetMessage(); m != "" {
			fmt.Fprintf(&b, " (%s)", m)
		}
		if i < len(j.Attempts)-1 {
			b.WriteByte(';')
		}
	}
	return b.String()
}

// isResult reports whether an outcome is the build's own, so that trying again would not help.
func isResult(kind pb.OutcomeKind) bool {
	switch kind {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED,
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_CANCELLED:
		return true
	}
	return false
}

// OutcomeName returns an outcome's display name, such as "worker lost".
func OutcomeName(kind pb.OutcomeKind) string { return enumWords(kind.String(), "OUTCOME_") }

// StateName returns a job state's display name, such as "queued".
func StateName(state pb.JobState) string { return enumWords(state.String(), "JOB_STATE_") }

func enumWords(name, prefix string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "_", " "))
}
