// Package repeat says whether a failed build may start again, and why one has. The state stores only an attempt's
// outcome, so workers name the cause in its message, and nodes and clients read it from there. These texts are
// stored: they must never change.
package repeat

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// Cause is the fault of a worker for which a failed build is repeated.
type Cause string

// The causes, as reports name them.
const (
	FullDisk     Cause = "full disk"
	LackOfMemory Cause = "lack of memory"
	HealthCheck  Cause = "failed health check"
)

// The beginnings of the messages of worker errors.
const (
	FullDiskPrefix    = "the worker's disk was full: "
	HealthCheckPrefix = "the build failed ("
)

// CauseOf returns the fault for which a worker has reported a failed build as its own error, or "".
func CauseOf(o *pb.Outcome) Cause {
	switch {
	case o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return ""
	case strings.HasPrefix(o.Message, FullDiskPrefix):
		return FullDisk
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE:
		return LackOfMemory
	case strings.HasPrefix(o.Message, HealthCheckPrefix):
		return HealthCheck
	}
	return ""
}

// IsAllowed reports whether a build that has failed may run again without anybody asking for that. One that a
// person may have typed into, or that works in a kept directory, may not. Nor may one with a concurrency key, such
// as a deployment.
func IsAllowed(spec *pb.JobSpec) bool {
	isPersonal := spec.GetStreams() || spec.GetWorkspace() != nil || spec.GetAllowShell() || spec.GetReopens() != 0
	return !isPersonal && spec.GetConcurrency().GetKey() == ""
}

// DescribeEarlierFailure names the latest attempt that has a Cause, for the last line of a job that has succeeded
// since. It returns "" if there is none.
func DescribeEarlierFailure(attempts []*pb.Attempt) string {
	for _, a := range slices.Backward(attempts) {
		if cause := CauseOf(a.Outcome); cause != "" {
			return fmt.Sprintf("attempt %d had failed on %s (%s)", a.Number, a.Worker, cause)
		}
	}
	return ""
}
