package executor

import (
	"context"
	"errors"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

// notesTrouble records in an outcome that its machine explains it:
//
//   - the time limit ran out before the command had started,
//   - the machine shut down, which ended the command or left it waiting until its time limit, or
//   - the build complained of a full disk on which the worker could make no room.
//
// The outcome stays a failure, so that it is the job's result unless the cluster moves the job.
type notesTrouble struct{ next Executor }

func (e notesTrouble) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	o, err := e.next.Run(ctx, t, out)
	if shutdown, ok := errors.AsType[*supervise.ShutdownError](err); ok && t.Progress.MayHaveStarted() {
		// Return no error: after an error, the cluster would also repeat a job that is not repeatable.
		o = Failed("%s", shutdown)
		o.ExitCode = int32(max(0, shutdown.Exit.Code))
		o.Signal = shutdown.Exit.SignalName()
		return withFault(o, pb.MachineFault_MACHINE_FAULT_SHUTDOWN), nil
	}
	switch {
	case err != nil, o.GetMachineFault() != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED:
	case o.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT && !t.Progress.MayHaveStarted():
		o = withFault(o, pb.MachineFault_MACHINE_FAULT_SLOW_START)
		o.Message += " before the command had started"
	case o.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT && t.isInShutdown():
		o = withFault(o, pb.MachineFault_MACHINE_FAULT_SHUTDOWN)
		o.Message += "; " + machineStoppingNote
	case o.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && t.Disks.HasFailedForSpace():
		o = withFault(o, pb.MachineFault_MACHINE_FAULT_NO_ROOM)
	}
	if err == nil && o.GetKind() == pb.OutcomeKind_OUTCOME_TIMED_OUT {
		o = withLastRequest(ctx, o, t)
	}
	return o, err
}

// withLastRequest adds the server's last words to an outcome, if the time limit has ended a wait for it.
func withLastRequest(ctx context.Context, o *pb.Outcome, t Task) *pb.Outcome {
	wait := outage.LastInterruption(ctx)
	if _, isLimit := errors.AsType[*TimeLimitError](wait.Cause); !isLimit {
		return o
	}
	o = proto.CloneOf(o)
	o.Message = oneLine(o.Message + "; the last failed request: " + mask.String(wait.Last.Error(), t.listMaskedValues()...))
	return o
}

func withFault(o *pb.Outcome, fault pb.MachineFault) *pb.Outcome {
	o = proto.CloneOf(o)
	o.MachineFault = fault
	return o
}
