package workerd

import (
	"errors"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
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
	afterRestart := decideReport(verdict.Facts{Job: task.DescribeJob(), Exit: a.exit.Load(), Stop: verdict.Restarted})
	if err := w.journal.RecordExit(a.lease, afterRestart); err != nil && !errors.Is(err, journal.ErrOver) {
		w.log.Error("could not store a command's exit status: "+
			"it is lost if this worker dies before it delivers the result", "lease", a.lease, "error", err)
	}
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
