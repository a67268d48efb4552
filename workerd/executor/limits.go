package executor

import (
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/caches"
)

// OutOfMemory is the outcome of a program that failed after the kernel had killed one of
// its processes at the memory limit.
func OutOfMemory(exitCode int) *pb.Outcome {
	o := Failed("the program exceeded its memory limit and was killed: raise the limit with --memory, if the worker allows more")
	o.ExitCode = int32(exitCode)
	o.MemoryKill = pb.MemoryKill_MEMORY_KILL_OWN_LIMIT
	return o
}

// KilledForMemory is the outcome of a program that failed after the kernel had killed one of its processes.
func KilledForMemory(why pb.MemoryKill, exitCode int) *pb.Outcome {
	if why == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT {
		return OutOfMemory(exitCode)
	}
	o := Failed("%s", jobfault.DescribeMachineKill("the program"))
	o.ExitCode = int32(exitCode)
	o.MemoryKill = why
	return o
}

// CloseCaches closes a job's caches. It discards them if any of the job's processes was killed for
// lack of memory. The program's exit code alone would not show such a kill.
func CloseCaches(caches *caches.Caches, o *pb.Outcome, log io.Writer) {
	if o.GetMemoryKill() != pb.MemoryKill_MEMORY_KILL_UNSPECIFIED {
		o = nil
	}
	caches.Close(o, log)
}

// OnDisk appends why, which describes a problem with the disk, to the message of a failed outcome.
// It does nothing if why is empty or the job did not fail.
func OnDisk(o *pb.Outcome, why string) *pb.Outcome {
	if o.Kind == pb.OutcomeKind_OUTCOME_FAILED && why != "" {
		o.Message += "; " + why
	}
	return o
}
