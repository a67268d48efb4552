package fsm

import (
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// shownOutcome returns a job's outcome for display. Messages that the state itself wrote are
// generated again from the record: all versions must store the same bytes, so the stored wording
// can never be improved.
func shownOutcome(j *Job) *pb.Outcome {
	last := j.Last()
	switch kind := j.Outcome.GetKind(); kind {
	case pb.OutcomeKind_OUTCOME_TIMED_OUT:
		if last == nil || last.Outcome.GetKind() != kind {
			return &pb.Outcome{Kind: kind, Message: waitLimitMessage(j)}
		}
	case pb.OutcomeKind_OUTCOME_LOST, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		if j.Outcome.GetCommand() != pb.CommandState_COMMAND_STATE_UNSPECIFIED {
			return shownUnrepeatedOutcome(j)
		}
		return &pb.Outcome{Kind: kind, Message: clipText(noAttemptsLeftMessage(j), MaxReasonLen)}
	}
	if last != nil && last.Outcome.GetKind() == j.Outcome.GetKind() {
		return last.Phases.addTo(j.Outcome)
	}
	return j.Outcome
}

// shownUnrepeatedOutcome is shownOutcome for a job that had attempts left, but must not run again.
func shownUnrepeatedOutcome(j *Job) *pb.Outcome {
	last := j.Last()
	if last == nil { // a restore has ended it
		return j.Outcome
	}
	if last.Outcome.GetCommand() != pb.CommandState_COMMAND_STATE_STOPPED {
		return last.Phases.addTo(j.Outcome)
	}
	message := "the command was stopped while it ran, and a job with --at-most-once is not repeated (" + last.Outcome.GetMessage() + ")"
	shown := proto.CloneOf(j.Outcome)
	shown.Message = clipText(message, MaxReasonLen)
	return last.Phases.addTo(shown)
}

// waitLimitMessage describes a job that reached its wait limit.
func waitLimitMessage(j *Job) string {
	limit := time.Duration(j.WaitLimit) * time.Millisecond
	if j.Last() == nil {
		return fmt.Sprintf("did not start within its wait limit of %v", limit)
	}
	return fmt.Sprintf("did not start again within its wait limit of %v, after %s", limit, j.Last().End())
}

// noAttemptsLeftMessage describes a job that used up its pool's attempts.
func noAttemptsLeftMessage(j *Job) string {
	ends := make([]string, len(j.Attempts))
	for i := range j.Attempts {
		ends[i] = j.Attempts[i].End()
	}
	return "no attempts left: " + strings.Join(ends, "; ")
}

// End describes how an attempt ended, as a clause for use in messages.
func (a *Attempt) End() string {
	text := fmt.Sprintf("attempt %d on worker %s ended: %s", a.No, a.Worker, OutcomeName(a.Outcome.GetKind()))
	if m := a.Outcome.GetMessage(); m != "" {
		text += " (" + m + ")"
	}
	return text
}
