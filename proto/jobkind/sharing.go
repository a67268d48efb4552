package jobkind

import (
	"cmp"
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

// SecondWorkspaceNotice begins the message in which a worker of 0.13.0 says that a command runs in an
// additional workspace.
const SecondWorkspaceNotice = "this is a second workspace"

// DescribeSharing returns the line with which a worker says that a command runs in the workspace of a job.
func DescribeSharing(job uint64) string { return fmt.Sprintf("shared with job %d", job) }

// DescribeNotSharing returns the message for a command that does not share the workspace of job.
// why is the reason, worded to follow "since".
func DescribeNotSharing(job uint64, why string) string {
	return fmt.Sprintf("%s%d, since %s", NotSharedNotice, job, why)
}

// IsPlain reports whether a command in a workspace is neither a shell nor has --live. A command that joins
// another follows edits in any case.
func IsPlain(w *pb.Workspace) bool {
	isLive := w.GetIsLive() || (w.GetFollowsEdits() && w.GetShares() == 0)
	return !isLive && !w.GetHasPrompts()
}

// PreviousCommand returns the number of the command that a workspace must have run before this one, or 0.
func PreviousCommand(w *pb.Workspace) uint64 {
	if rules := w.GetRules(); rules != nil {
		return rules.Previous
	}
	return max(w.GetCommand(), 1) - 1
}

// WhyNotShared returns the reason why command must not run in the workspace of the running job, or
// "" if it may. The two specs must be of the same workspace. The caller must also compare their
// secrets. isOwn means that the reason is a setting that command has, and not one that it lacks.
func WhyNotShared(running, command *pb.JobSpec) (why string, isOwn bool) {
	isSameService := func(a, b *pb.Service) bool { return proto.Equal(a, b) }
	haveOtherMounts := command.GetSandbox() != nil && !slices.Equal(running.Caches, command.Caches) // in a container, caches are mounts
	for _, obstacle := range []struct {
		why          string
		holds, isOwn bool
	}{
		{"it has --fresh", command.GetWorkspace().GetFresh(), true},
		{"it has --pull", command.GetPull(), true},
		{"it has --no-write-back", !command.GetWorkspace().GetWriteBack(), true},
		{"that job has --no-write-back", !running.GetWorkspace().GetWriteBack(), false},
		{"their networks differ", networkOf(running) != networkOf(command), networkOf(command) != ""},
		{"their limits differ", !haveSameLimits(running, command), !haveSameLimits(&pb.JobSpec{}, command)},
		{"their services differ", !slices.EqualFunc(running.Services, command.Services, isSameService), len(command.Services) > 0},
		{"their caches differ", haveOtherMounts, len(command.Caches) > 0},
		{"it has --input", len(command.Inputs) > 0, true},
		{"it has --concurrency", command.Concurrency != nil, true},
	} {
		if obstacle.holds && obstacle.isOwn {
			return obstacle.why, true
		}
		if obstacle.holds {
			why = cmp.Or(why, obstacle.why)
		}
	}
	return why, false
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
