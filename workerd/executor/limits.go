package executor

import (
	"io"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/container/cgroup"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// Limits are the resource limits that a job asks for.
func Limits(s *pb.JobSpec) cgroup.Limits {
	l := s.GetLimits()
	return cgroup.Limits{CPUs: float64(l.GetCpuMillis()) / 1000, Memory: l.GetMemoryBytes(), PIDs: l.GetPids()}
}

// OutOfMemory is the outcome of a program that failed after the kernel had killed one of
// its processes at the memory limit.
func OutOfMemory(exitCode int) *pb.Outcome {
	o := Failed(outOfMemoryMessage)
	o.ExitCode = int32(exitCode)
	return o
}

const outOfMemoryMessage = "the program exceeded its memory limit and was killed: raise the limit with --memory, if the worker allows more"

// CloseCaches closes a job's caches. It drops them if a process was killed at the memory limit, which the
// exit code of the program itself does not show.
func CloseCaches(caches *jobfiles.Caches, o *pb.Outcome, log io.Writer) {
	if strings.HasPrefix(o.GetMessage(), outOfMemoryMessage) {
		o = nil
	}
	caches.Close(o, log)
}

// OnDisk adds to the outcome of a failed job what was wrong with the disk at that time; ""
// adds nothing.
func OnDisk(o *pb.Outcome, why string) *pb.Outcome {
	if o.Kind == pb.OutcomeKind_OUTCOME_FAILED && why != "" {
		o.Message += "; " + why
	}
	return o
}
