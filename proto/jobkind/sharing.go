package jobkind

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// Clients of release 0.6.0, and the planner, recognise the worker messages below by their text. Do
// not change the text. Put any new information into a protobuf field instead.

// NeedsOwnSlot is the message with which a worker hands back a command that turns out to be unable
// to share a workspace.
const NeedsOwnSlot = "it cannot share the workspace, so it needs a slot"

// NotSharedNotice begins the line that says why a command does not run in the workspace of another job.
const NotSharedNotice = "this command does not share the workspace of job "

// SecondWorkspaceNotice begins the message in which a worker says that a command runs in an
// additional workspace.
const SecondWorkspaceNotice = "this is a second workspace"

// DescribeSharing returns the line with which a worker says that a command runs in the workspace of a job.
func DescribeSharing(job uint64) string { return fmt.Sprintf("shared with job %d", job) }

// DescribeNotSharing returns the message for a command that does not share the workspace of job.
// why is the reason, worded to follow "since".
func DescribeNotSharing(job uint64, why string) string {
	return fmt.Sprintf("%s%d, since %s", NotSharedNotice, job, why)
}

// WhyNotShared returns the reason why command must not run in the workspace of the running job, or
// "" if it may. The two specs must have the same CacheHint. The caller must also compare their
// secrets.
func WhyNotShared(running, command *pb.JobSpec) string {
	isSameService := func(a, b *pb.Service) bool { return proto.Equal(a, b) }
	switch {
	case command.GetWorkspace().GetFresh():
		return "it has --fresh"
	case command.GetPull():
		return "it has --pull"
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
	case command.GetSandbox() != nil && !slices.Equal(running.Caches, command.Caches):
		// in a container, caches are mounts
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
	return x.GetCpuMillis() == y.GetCpuMillis() &&
		x.GetMemoryBytes() == y.GetMemoryBytes() &&
		x.GetPids() == y.GetPids() &&
		a.ShmBytes == b.ShmBytes
}
