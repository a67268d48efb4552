package fsm

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// Users see plain wording, while the state keeps the bytes that every version stores.
func TestShownOutcomes(t *testing.T) {
	ended := func(no AttemptNo, kind pb.OutcomeKind, message string) Attempt {
		return Attempt{No: no, Worker: "w1", Outcome: &pb.Outcome{Kind: kind, Message: message}}
	}
	lost := ended(1, pb.OutcomeKind_OUTCOME_WORKER_LOST, "silent")
	broken := ended(2, pb.OutcomeKind_OUTCOME_WORKER_ERROR, "")
	limit := ended(1, pb.OutcomeKind_OUTCOME_TIMED_OUT, "time limit of 1s reached")
	for _, c := range []struct {
		attempts     []Attempt
		stored       func(*Job) *pb.Outcome
		message, old string
	}{
		{nil, waitLimitReached, "did not start within its wait limit of 5s", "no worker took it within 5s, its limit on waiting"},
		{[]Attempt{lost}, waitLimitReached, "did not start again within its wait limit of 5s, after attempt 1 on worker w1 ended: worker lost (silent)",
			"no worker took it within 5s, its limit on waiting; attempt 1 on worker w1 ended as worker lost"},
		{[]Attempt{lost, broken}, func(j *Job) *pb.Outcome { return exhaustedOutcome(j, j.Last().Outcome) },
			"no attempts left: attempt 1 on worker w1 ended: worker lost (silent); attempt 2 on worker w1 ended: worker error",
			"no attempt brought a result: 1 on w1: worker lost (silent); 2 on w1: worker error"},
		{[]Attempt{limit}, func(j *Job) *pb.Outcome { return j.Last().Outcome }, "time limit of 1s reached", "time limit of 1s reached"},
	} {
		j := &Job{Submission: &Submission{WaitLimit: 5000}, Attempts: c.attempts}
		j.Outcome = c.stored(j)
		shown := JobPB(j, false).Outcome
		if shown.Message != c.message || shown.Kind != j.Outcome.Kind || j.Outcome.Message != c.old {
			t.Errorf("shown %v, stored %v", shown, j.Outcome)
		}
	}
}
