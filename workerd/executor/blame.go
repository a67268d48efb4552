package executor

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
)

// BlameWorker finds out whether the machine was at fault for a failed build, and records that in the
// outcome. The cluster decides whether the job runs again. If it is going to (see IsRepeatable), the
// failure is returned as a *FaultError: its files are not needed.
// The worker is at fault if
//
//   - the build's output reports a full disk, and the disk has room now,
//   - the build's output reports a read-only or failing disk, and the worker cannot write there either,
//   - the job did not get the memory that was reserved for it,
//   - the machine is shutting down, and may have stopped a service that the build used, or
//   - the worker's health command fails.
func BlameWorker(next Executor) Executor { return blameWorker{next} }

type blameWorker struct{ next Executor }

// ErrReservationBroken means that the kernel killed a job because the machine ran out of memory,
// although the job used no more than it had reserved.
var ErrReservationBroken = errors.New("the worker ran out of memory, and the kernel killed the job although it was within its --memory")

const machineStoppingNote = "the worker's machine is shutting down"

const notRepeatedLine = "The worker may be at fault, but a job with a concurrency key or --at-most-once is not repeated."

func (e blameWorker) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	o, err := e.next.Run(ctx, t, out)
	if err != nil && t.Disks.HasCausedFailure() {
		return nil, &FaultError{pb.MachineFault_MACHINE_FAULT_FULL_DISK, fmt.Errorf("%s%w", repeat.FullDiskPrefix, err)}
	}
	if err != nil || o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED {
		return o, err
	}
	note, fault := t.findWorkersFault(ctx, o)
	switch {
	case fault == nil:
		return o, nil
	case t.IsRepeatable():
		return nil, fault
	case t.Spec.GetConcurrency().GetKey() != "" || t.Spec.GetAtMostOnce():
		_, _ = fmt.Fprintln(out, "\n"+notRepeatedLine) // a broken log is reported when its last line is written
	}
	o = proto.CloneOf(o)
	o.MachineFault = fault.Fault
	if note != "" {
		o.Message = oneLine(o.Message + "; " + note)
	}
	return o, nil
}

// findWorkersFault returns the worker's fault that explains a failed build, or nil. note is for the
// outcome's message in case the build is not repeated. It is empty unless it adds to what the
// outcome and the log already say.
func (t Task) findWorkersFault(ctx context.Context, o *pb.Outcome) (note string, fault *FaultError) {
	switch {
	case t.Disks.HasCausedFailure():
		return "", &FaultError{pb.MachineFault_MACHINE_FAULT_FULL_DISK, errors.New(repeat.FullDiskPrefix + o.Message)}
	case t.Disks.HasFoundBrokenDisk():
		return "the worker cannot write to its disk", &FaultError{
			pb.MachineFault_MACHINE_FAULT_BROKEN_DISK,
			errors.New(repeat.BrokenDiskPrefix + o.Message),
		}
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT:
		return "", nil
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE && t.MemoryReserved:
		return "", &FaultError{pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY, ErrReservationBroken}
	case t.isInShutdown():
		return machineStoppingNote, &FaultError{pb.MachineFault_MACHINE_FAULT_SHUTDOWN, errors.New(machineStoppingNote + ": " + o.Message)}
	}
	if broken := t.checkHealth(ctx); broken != nil {
		err := fmt.Errorf("%s%s), and %w", repeat.HealthCheckPrefix, o.Message, broken)
		return broken.Error(), &FaultError{pb.MachineFault_MACHINE_FAULT_HEALTH_CHECK, err}
	}
	return "", nil
}

func (t Task) isInShutdown() bool { return t.IsMachineStopping != nil && t.IsMachineStopping() }

// checkHealth runs the worker's health command and returns its error. For weir exec and weir shell
// it only starts the check and returns nil: a person is waiting, and the check cannot change the
// result.
func (t Task) checkHealth(ctx context.Context) error {
	if t.CheckWorker == nil {
		return nil
	}
	if t.isCommand() {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = t.CheckWorker(ended)
		return nil
	}
	defer phase.Begin(ctx, phase.Checking)()
	err := t.CheckWorker(ctx)
	if err == nil && IsFenced(ctx) {
		// The failure may still count as a late result, so the check must not be cut short.
		return t.CheckWorker(context.WithoutCancel(ctx))
	}
	return err
}

// isCommand reports whether the job is a command of weir exec or weir shell.
func (t Task) isCommand() bool { return t.Spec.GetStreams() || t.Spec.GetWorkspace() != nil }

// IsRepeatable reports whether the cluster is going to run a failed build again if its machine was at fault.
func (t Task) IsRepeatable() bool { return t.MayRepeat && repeat.IsAllowed(t.Spec) }
