// Package repeat decides whether a failed build may be run again automatically, and tells why a
// build was. The replicated state stores only an attempt's outcome, so workers name the cause in
// the outcome's message, and nodes and clients read it from there. These texts are stored, so they
// must never change.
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
	BrokenDisk   Cause = "broken disk"
	LackOfMemory Cause = "lack of memory"
	HealthCheck  Cause = "failed health check"
)

// These prefixes begin the messages of worker errors that have a Cause.
const (
	FullDiskPrefix    = "the worker's disk was full: "
	BrokenDiskPrefix  = "the worker's disk broke: "
	HealthCheckPrefix = "the build failed ("
)

// CauseOf returns the fault for which a worker has reported a failed build as its own error, or "".
func CauseOf(o *pb.Outcome) Cause {
	switch {
	case o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return ""
	case strings.HasPrefix(o.Message, FullDiskPrefix):
		return FullDisk
	case strings.HasPrefix(o.Message, BrokenDiskPrefix):
		return BrokenDisk
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE:
		return LackOfMemory
	case strings.HasPrefix(o.Message, HealthCheckPrefix):
		return HealthCheck
	}
	return ""
}

// IsAllowed reports whether a failed build may be run again automatically. A job may not if a
// person could have typed into it, or if it works in a kept directory. A job with a concurrency
// key, such as a deployment, may not either.
func IsAllowed(spec *pb.JobSpec) bool {
	isPersonal := spec.GetStreams() || spec.GetWorkspace() != nil || spec.GetAllowShell() || spec.GetReopens() != 0
	return !isPersonal && spec.GetConcurrency().GetKey() == ""
}

// DescribeEarlierFailure describes the latest attempt that failed with a Cause, for the final
// message about a job that later succeeded. It returns "" if there is no such attempt.
func DescribeEarlierFailure(attempts []*pb.Attempt) string {
	for _, a := range slices.Backward(attempts) {
		if cause := CauseOf(a.Outcome); cause != "" {
			return fmt.Sprintf("attempt %d had failed on %s (%s)", a.Number, a.Worker, cause)
		}
	}
	return ""
}
