package repeat

import (
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

func TestReportsOfOlderWorkers(t *testing.T) {
	const broke, failed = pb.OutcomeKind_OUTCOME_WORKER_ERROR, pb.OutcomeKind_OUTCOME_FAILED
	for _, c := range []struct {
		report    *pb.Outcome
		cause     Cause
		hasFailed bool
	}{
		{&pb.Outcome{Kind: broke, Message: HealthCheckPrefix + "code 1), and the health command fails"}, HealthCheck, true},
		{&pb.Outcome{Kind: broke, MemoryKill: pb.MemoryKill_MEMORY_KILL_MACHINE}, LackOfMemory, true},
		{&pb.Outcome{Kind: broke, Message: BrokenDiskPrefix + "code 1"}, BrokenDisk, true},
		{&pb.Outcome{Kind: broke, Message: FullDiskPrefix + "clone the repository"}, FullDisk, false},
		{&pb.Outcome{Kind: broke, Message: "no route to host"}, "", false},
		{&pb.Outcome{Kind: failed, ExitCode: 1, Message: FullDiskPrefix}, "", true},
		{&pb.Outcome{Kind: failed, Message: "no such commit"}, "", false},
	} {
		o := c.report
		AddFacts(o)
		if CauseOf(o) != c.cause || (o.Command == pb.CommandState_COMMAND_STATE_FAILED) != c.hasFailed {
			t.Errorf("the facts are %v", o)
		}
	}
}

func TestEarlierFailureThatCameTooLate(t *testing.T) {
	lost := &pb.Attempt{Number: 1, Worker: "w1", Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_LOST}}
	for kind, want := range map[pb.OutcomeKind]string{
		pb.OutcomeKind_OUTCOME_SUCCEEDED: "",
		pb.OutcomeKind_OUTCOME_FAILED:    "attempt 1 had failed on w1 (reported too late to count)",
	} {
		lost.LateOutcome = &pb.Outcome{Kind: kind}
		if got := DescribeEarlierFailure([]*pb.Attempt{lost}); got != want {
			t.Errorf("after %v: %q", kind, got)
		}
	}
}
