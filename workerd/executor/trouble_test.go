package executor

import (
	"context"
	"fmt"
	"io"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
)

type endsWith struct {
	outcome *pb.Outcome
	err     error
}

func (e endsWith) Run(context.Context, Task, io.Writer) (*pb.Outcome, error) { return e.outcome, e.err }

func TestTroubleOfTheMachineIsRecorded(t *testing.T) {
	timedOut := endsWith{outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT}}
	shutDown := endsWith{err: fmt.Errorf("run: %w", &supervise.ShutdownError{})}
	terminated := endsWith{outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, ExitCode: 143}}
	for name, c := range map[string]struct {
		end        endsWith
		hasStarted bool
		kind       pb.OutcomeKind // unspecified: an error
		fault      pb.MachineFault
	}{
		"time limit in the fetch":    {timedOut, false, pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.MachineFault_MACHINE_FAULT_SLOW_START},
		"time limit in the command":  {timedOut, true, pb.OutcomeKind_OUTCOME_TIMED_OUT, 0},
		"shutdown in the fetch":      {shutDown, false, 0, 0},
		"shutdown, with exit code 0": {shutDown, true, pb.OutcomeKind_OUTCOME_FAILED, pb.MachineFault_MACHINE_FAULT_SHUTDOWN},
		"exit code 143":              {terminated, true, pb.OutcomeKind_OUTCOME_FAILED, 0},
	} {
		task := Task{Progress: new(Progress)}
		if !c.hasStarted {
			task.Progress.ReportPreparing()
		}
		o, err := notesTrouble{c.end}.Run(t.Context(), task, io.Discard)
		if o.GetKind() != c.kind || o.GetMachineFault() != c.fault || (err != nil) != (c.kind == 0) {
			t.Errorf("%s: %v, %v", name, o, err)
		}
	}
}

func TestFailureDuringShutdownIsTheMachinesFault(t *testing.T) {
	for kind, want := range map[pb.OutcomeKind]pb.MachineFault{
		pb.OutcomeKind_OUTCOME_FAILED:    pb.MachineFault_MACHINE_FAULT_SHUTDOWN,
		pb.OutcomeKind_OUTCOME_TIMED_OUT: pb.MachineFault_MACHINE_FAULT_SHUTDOWN,
		pb.OutcomeKind_OUTCOME_SUCCEEDED: 0,
		pb.OutcomeKind_OUTCOME_CANCELLED: 0,
	} {
		task := Task{Progress: new(Progress), IsMachineStopping: func() bool { return true }}
		o, err := notesTrouble{BlameWorker(endsWith{outcome: &pb.Outcome{Kind: kind}})}.Run(t.Context(), task, io.Discard)
		if err != nil || o.Kind != kind || o.MachineFault != want {
			t.Errorf("%v became %v, %v", kind, o, err)
		}
	}
}
