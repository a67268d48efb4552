package repeat

import (
	"strings"

	"github.com/weirbuild/weir/proto/pb"
)

// These prefixes begin the messages of worker errors that have a Cause. Releases up to 0.7.0 know
// the cause only from them, and they are stored, so they must never change.
const (
	FullDiskPrefix    = "the worker's disk was full: "
	BrokenDiskPrefix  = "the worker's disk broke: "
	HealthCheckPrefix = "the build failed ("
)

// faultOf returns the machine's fault in an outcome of any release.
func faultOf(o *pb.Outcome) pb.MachineFault {
	switch {
	case o.GetMachineFault() != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED, o.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return o.GetMachineFault()
	case strings.HasPrefix(o.Message, FullDiskPrefix):
		return pb.MachineFault_MACHINE_FAULT_FULL_DISK
	case strings.HasPrefix(o.Message, BrokenDiskPrefix):
		return pb.MachineFault_MACHINE_FAULT_BROKEN_DISK
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE:
		return pb.MachineFault_MACHINE_FAULT_LACK_OF_MEMORY
	case strings.HasPrefix(o.Message, HealthCheckPrefix):
		return pb.MachineFault_MACHINE_FAULT_HEALTH_CHECK
	}
	return pb.MachineFault_MACHINE_FAULT_UNSPECIFIED
}

// AddFacts fills in the facts of a report that a worker of an older release has left in its journal, as far
// as the rest of the report shows them.
func AddFacts(o *pb.Outcome) {
	if o.Command != pb.CommandState_COMMAND_STATE_UNSPECIFIED {
		return
	}
	o.MachineFault = faultOf(o)
	// A full disk is also named for errors before the command.
	followsFailure := o.MachineFault != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED && o.MachineFault != pb.MachineFault_MACHINE_FAULT_FULL_DISK
	hasExitStatus := o.Kind == pb.OutcomeKind_OUTCOME_FAILED && (o.ExitCode != 0 || o.Signal != "")
	if followsFailure || hasExitStatus {
		o.Command = pb.CommandState_COMMAND_STATE_FAILED
	}
}
