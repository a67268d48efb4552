package jobkind

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Clients of 0.6.0, and the planner, recognise these sentences of a worker by their words. Keep the words as they
// are, and give anything new a field.

// NeedsOwnSlot is the message with which a worker returns a command that cannot share a workspace after all.
const NeedsOwnSlot = "it cannot share the workspace, so it needs a slot"

// NotSharedNotice begins the line that says why a command does not run in the workspace of another job.
const NotSharedNotice = "this command does not share the workspace of job "

// SecondWorkspaceNotice begins the line with which a worker says that a command has got a spare workspace.
const SecondWorkspaceNotice = "this is a second workspace"

// DescribeSharing returns the line with which a worker says that a command runs in the workspace of a job.
func DescribeSharing(job uint64) string { return fmt.Sprintf("shared with job %d", job) }

// DescribeNotSharing returns the line for a command that does not. why follows "since".
func DescribeNotSharing(job uint64, why string) string {
	return fmt.Sprintf("%s%d, since %s", NotSharedNotice, job, why)
}

// WhyNotShared says why a command must not run in the workspace of a running job, or returns "". Both have the
// same CacheHint. The caller must compare their secrets too.
func WhyNotShared(running, command *pb.JobSpec) string {
	isSameService := func(a, b *pb.Service) bool { return proto.Equal(a, b) }
	switch {
	case command.GetWorkspace().GetFresh():
		return "it has --fresh"
	case !command.GetWorkspace().GetWriteBack():
		return "it has --no-write-back"
	case !running.GetWorkspace().GetWriteBack():
		return "that job has --no-write-back"
	case networkOf(running) != networkOf(command):
		return "their networks differ"
	case !haveSameLimits(running, command):
		return "their limits differ"
	case !slices.EqualFunc(running.Services, command.Services, isSameService):
		return "their services differ"
	case command.GetSandbox() != nil && !slices.Equal(running.Caches, command.Caches): // they are mounts
		return "their caches differ"
	case len(command.Inputs) > 0:
		return "it has --input"
	case command.Concurrency != nil:
		return "it has --concurrency"
	}
	return ""
}

func networkOf(s *pb.JobSpec) string {
	if container := s.GetSandbox(); container != nil {
		return container.Network
	}
	return s.GetCommand().GetNetwork()
}

func haveSameLimits(a, b *pb.JobSpec) bool {
	x, y := a.GetLimits(), b.GetLimits()
	return x.GetCpuMillis() == y.GetCpuMillis() && x.GetMemoryBytes() == y.GetMemoryBytes() && x.GetPids() == y.GetPids() && a.ShmBytes == b.ShmBytes
}
