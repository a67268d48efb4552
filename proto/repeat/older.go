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

// AddFacts fills in the facts of a report from a worker of an older release, as far as the rest of
// the report shows them.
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

// AdaptToOlderNodes changes a report for a cluster that cannot read its facts, and repeats any job
// after a worker's error. If the facts forbid that, the report becomes a failure.
func AdaptToOlderNodes(spec *pb.JobSpec, o *pb.Outcome) {
	switch o.Kind {
	case pb.OutcomeKind_OUTCOME_WORKER_ERROR, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_EVICTED:
	default:
		return
	}
	const notRepeated = "the job is not repeated, since it has a concurrency key and "
	hasKey := spec.GetConcurrency().GetKey() != ""
	switch {
	case o.Command == pb.CommandState_COMMAND_STATE_FAILED && !IsAllowed(spec):
		o.Kind = pb.OutcomeKind_OUTCOME_FAILED
	case o.Command == pb.CommandState_COMMAND_STATE_SUCCEEDED && hasKey:
		o.Kind = pb.OutcomeKind_OUTCOME_FAILED
		o.Message = notRepeated + "its command succeeded, but its artifacts were not stored: " + o.Message
	case o.Command == pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED && hasKey:
		o.Kind = pb.OutcomeKind_OUTCOME_FAILED
		o.Message = notRepeated + "a step has run, but the worker could not finish it: " + o.Message
	}
}
