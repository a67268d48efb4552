package workerd

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/journal"
)

// The exit of a command is recorded before the health command runs and the artifacts are stored.
// Whatever happens to the attempt afterwards, its report tells of that exit. The worker only states
// such facts; the cluster decides whether the job runs again.

// recordExit keeps the outcome with which an attempt's command has ended, and stores what a restart
// of the worker would have to report. Only the first call has an effect.
func (w *Worker) recordExit(a *attempt, task executor.Task, exit *pb.Outcome) {
	if !a.exit.CompareAndSwap(nil, proto.CloneOf(exit)) {
		return
	}
	afterRestart := a.completeReport(task, a.preferExit(task.Spec, restartedOutcome()))
	if err := w.journal.RecordExit(a.lease, afterRestart); err != nil && !errors.Is(err, journal.ErrOver) {
		w.log.Error("could not store a command's exit status: "+
			"it is lost if this worker dies before it delivers the result", "lease", a.lease, "error", err)
	}
}

// preferExit returns the outcome of an attempt that was interrupted: the command's own, if that is all
// that the job needs, and otherwise interrupted.
func (a *attempt) preferExit(spec *pb.JobSpec, interrupted *pb.Outcome) *pb.Outcome {
	exit := proto.CloneOf(a.exit.Load())
	if exit == nil {
		return interrupted
	}
	isOutputTooLong := len(exit.Output) > longoutput.MaxInlineBytes // such output moves into the log, which changes the outcome
	switch {
	case exit.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED && (repeat.StoresFiles(spec) || isOutputTooLong):
		return interrupted
	case exit.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return exit
	case interrupted.MachineFault != pb.MachineFault_MACHINE_FAULT_UNSPECIFIED:
		interrupted.ExitCode = exit.ExitCode
		interrupted.Signal = exit.Signal
		return interrupted
	}
	if isOutputTooLong {
		exit.Output = ""
	}
	if repeat.StoresFiles(spec) || isOutputTooLong {
		exit.Message += "; its artifacts or output were not stored: " + interrupted.Message
	}
	return exit
}

// completeReport returns a copy of an outcome that says how far the command got, in the form that
// the cluster reads.
func (a *attempt) completeReport(task executor.Task, outcome *pb.Outcome) *pb.Outcome {
	report := proto.CloneOf(outcome)
	switch exit := a.exit.Load(); {
	case report.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED: // the kind says it all
	case exit == nil:
		report.Command = task.Progress.State()
	case exit.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		report.Command = pb.CommandState_COMMAND_STATE_SUCCEEDED
	default:
		report.Command = pb.CommandState_COMMAND_STATE_FAILED
	}
	return cleanOutcome(report)
}

// hasStoppedDeployment reports whether this worker has itself ended the running command of an at-most-once job.
func (a *attempt) hasStoppedDeployment(spec *pb.JobSpec, report *pb.Outcome) bool {
	return spec.GetAtMostOnce() && a.ctx.Err() != nil && report.Command == pb.CommandState_COMMAND_STATE_UNKNOWN
}

// hasLateReport reports whether the cluster has a use for the outcome of an attempt whose lease is over.
func (a *attempt) hasLateReport(outcome *pb.Outcome) bool {
	endsWait := outcome.Command == pb.CommandState_COMMAND_STATE_NOT_STARTED || outcome.Command == pb.CommandState_COMMAND_STATE_STOPPED
	return a.exit.Load() != nil || endsWait
}

// listExited returns the leases whose command has exited, and whose result the cluster does not have.
func (w *Worker) listExited() (leases []uint64) {
	// Look at the table first: an attempt leaves it only once its result is in the journal.
	for _, a := range w.table.listAttempts() {
		if a.exit.Load() != nil {
			leases = append(leases, a.lease)
		}
	}
	for _, r := range w.journal.Results() {
		leases = append(leases, r.Lease)
	}
	return leases
}
