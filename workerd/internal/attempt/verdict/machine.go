package verdict

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/attempt/mask"
)

const noFault = pb.MachineFault_MACHINE_FAULT_UNSPECIFIED

const shutdownNote = "the worker's machine is shutting down"

// FaultError is an error of the worker that a fault of its machine explains.
type FaultError struct {
	Fault pb.MachineFault
	Err   error
}

func (e *FaultError) Error() string { return e.Err.Error() }
func (e *FaultError) Unwrap() error { return e.Err }

// blame is the machine's part in the end of a build.
type blame struct {
	fault pb.MachineFault
	note  string // continues the outcome's message; empty if the outcome and the log say enough
	// err replaces the outcome if the job is repeatable, since its files are not needed then.
	// nil: the outcome stays, and is the job's result unless the cluster moves the job.
	err error
}

// findBlame returns the machine's fault that explains a build's outcome. The first case that matches applies.
func (f Facts) findBlame() blame {
	build := JudgeEnd(f)
	o := build.Outcome
	m := f.Machine
	isAtOwnLimit := o.GetMemoryKill() == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT
	switch kind := o.GetKind(); {
	case build.Err != nil:
		return blame{}
	case kind == timedOut && !f.mayHaveStarted():
		return blame{fault: pb.MachineFault_MACHINE_FAULT_SLOW_START, note: " before the command had started"}
	case kind == timedOut && m.IsShuttingDown:
		return blame{fault: pb.MachineFault_MACHINE_FAULT_SHUTDOWN, note: "; " + shutdownNote}
	case kind != failed:
		return blame{}
	case m.IsDiskFull && m.HasMadeRoom:
		return blame{fault: pb.MachineFault_MACHINE_FAULT_FULL_DISK, err: errors.New(repeat.FullDiskPrefix + o.Message)}
	case m.IsDiskBroken:
		err := errors.New(repeat.BrokenDiskPrefix + o.Message)
		return blame{fault: pb.MachineFault_MACHINE_FAULT_BROKEN_DISK, note: "; the worker cannot write to its disk", err: err}
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE && m.HasPromisedMemory:
		err := errors.New("the worker ran out of memory, and the kernel killed the job although it was within its --memory")
		return blame{fault: pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY, err: err}
	case m.IsShuttingDown && !isAtOwnLimit:
		err := errors.New(shutdownNote + ": " + o.Message)
		return blame{fault: pb.MachineFault_MACHINE_FAULT_SHUTDOWN, note: "; " + shutdownNote, err: err}
	case m.HealthErr != nil && !isAtOwnLimit:
		err := fmt.Errorf("%s%s), and %w", repeat.HealthCheckPrefix, o.Message, m.HealthErr)
		return blame{fault: pb.MachineFault_MACHINE_FAULT_HEALTH_CHECK, note: "; " + m.HealthErr.Error(), err: err}
	case m.IsDiskFull:
		return blame{fault: pb.MachineFault_MACHINE_FAULT_NO_ROOM}
	default:
		return blame{}
	}
}

// explainBuild returns a copy of the build's end that names the machine's fault, if it has one.
func (f Facts) explainBuild() End {
	build := JudgeEnd(f)
	m := f.Machine
	b := f.findBlame()
	switch {
	case m.Termination != nil && f.mayHaveStarted():
		// This is no error: after an error, the cluster would also repeat a job that is not repeatable.
		o := proto.CloneOf(m.Termination)
		o.MachineFault = pb.MachineFault_MACHINE_FAULT_SHUTDOWN
		return End{Outcome: o}
	case build.Err != nil && m.IsDiskFull && m.HasMadeRoom:
		return End{Err: &FaultError{pb.MachineFault_MACHINE_FAULT_FULL_DISK, fmt.Errorf("%s%w", repeat.FullDiskPrefix, build.Err)}}
	case build.Err != nil:
		return End{Err: build.Err}
	case b.err != nil && f.Job.IsRepeatable:
		return End{Err: &FaultError{b.fault, b.err}}
	}
	o := proto.CloneOf(build.Outcome)
	if b.fault != noFault {
		o.MachineFault = b.fault
	}
	note := b.note
	if o.GetKind() == timedOut && m.LastRequest != nil {
		note += "; the last failed request: " + mask.String(m.LastRequest.Error(), f.Job.Secrets...)
	}
	if note != "" {
		o.Message = OneLine(o.Message + note)
	}
	return End{Outcome: o}
}

// IsUnexplained reports whether a shutdown of the machine would change the blame for a build's end. Only then
// can a failing health command change it, which comes next in findBlame.
func IsUnexplained(f Facts) bool {
	inShutdown := f
	inShutdown.Machine.IsShuttingDown = true
	return inShutdown.findBlame().fault != f.findBlame().fault
}

// DeservesRepeat reports whether a failed build would run again for its machine's fault, if the job were repeatable.
func DeservesRepeat(f Facts) bool { return f.findBlame().err != nil }

// isForLackOfAccess reports whether a report is of a failure that only this worker's lack of access explains.
func (f Facts) isForLackOfAccess(report *pb.Outcome) bool {
	isOwnExit := report.ExitCode != 0 || report.Signal != "" || f.Exit.GetKind() == succeeded
	return f.Machine.LacksAccess && report.Kind == failed && report.MachineFault == noFault && !isOwnExit
}

// newWorkerError returns the outcome of an attempt that has failed because of the worker.
func newWorkerError(message string, err error) *pb.Outcome {
	o := &pb.Outcome{Kind: workerError, Message: message}
	if blamed, ok := errors.AsType[*FaultError](err); ok {
		o.MachineFault = blamed.Fault
	}
	if o.MachineFault == pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY {
		o.MemoryKill = pb.MemoryKill_MEMORY_KILL_MACHINE
	}
	return o
}
