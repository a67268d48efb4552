package fsm

import (
	"fmt"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// WaitsUntil returns when a waiting job reaches its wait limit, in ms; 0: never. The limit
// counts from the submit or from the end of the last attempt.
func (j *Job) WaitsUntil() int64 {
	if j.WaitLimit == 0 || !j.Waiting() || j.AwaitsResult() {
		return 0
	}
	since := j.Submitted
	if last := j.Last(); last != nil {
		since = last.Ended
	}
	return since + j.WaitLimit
}

// Due returns when the job's back-off ends or its wait limit is reached, whichever is first, in ms.
// It returns 0 if neither applies.
func (j *Job) Due() int64 {
	until := j.WaitsUntil()
	if j.NotBefore != 0 && (until == 0 || j.NotBefore < until) {
		return j.NotBefore
	}
	return until
}

// expireWaitLimits finishes the jobs that have reached their wait limit.
func (s *State) expireWaitLimits() {
	for range dueBatch {
		j, ok := s.waitLimits.min()
		if !ok || j.WaitsUntil() > s.now {
			return
		}
		s.refundCharge(j)
		s.finishJob(j, cloneJob(j), waitLimitReached(j))
	}
}

// waitLimitReached returns the outcome of a job that has reached its wait limit. The text is
// stored, so it must never change: see shownOutcome.
func waitLimitReached(j *Job) *pb.Outcome {
	limit := time.Duration(j.WaitLimit) * time.Millisecond
	message := fmt.Sprintf("no worker took it within %v, its limit on waiting", limit)
	if last := j.Last(); last != nil {
		message += fmt.Sprintf("; attempt %d on worker %s ended as %s", last.No, last.Worker, OutcomeName(last.Outcome.GetKind()))
	}
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT, Message: clipText(message, MaxReasonLen)}
}
