package fsm

import (
	"fmt"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// followVerdict does to a job what decideSequel has decided. next is a modifiable copy of j, without
// its lease, whose last attempt has the verdict's outcome.
func (s *State) followVerdict(j, next *Job, v verdict) {
	switch v.sequel {
	case finish:
		s.finishJob(j, next, v.result)
	case giveUp:
		next.Failures++
		s.finishJob(j, next, exhaustedOutcome(next, v.attempt))
	case retry:
		p, _ := s.pools.get(j.Pool)
		next.Failures++
		s.backOffJob(j, next, s.now+backoffDelay(p.Limits(), next.Failures))
	case awaitResult:
		s.backOffJob(j, next, 0)
	case requeue:
		s.requeueJob(j, next)
	}
}

func (s *State) backOffJob(j, next *Job, notBefore int64) {
	next.State = pb.JobState_JOB_STATE_BACKOFF
	next.NotBefore = notBefore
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

// OutcomeName returns an outcome's display name, such as "worker lost".
func OutcomeName(kind pb.OutcomeKind) string { return enumWords(kind.String(), "OUTCOME_") }

// StateName returns a job state's display name, such as "queued".
func StateName(state pb.JobState) string { return enumWords(state.String(), "JOB_STATE_") }

func enumWords(name, prefix string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(name, prefix), "_", " "))
}
