package jobdir

import (
	"github.com/weirbuild/weir/proto/layers"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
)

// ReportExit passes the outcome of the job's command to the task's ReportExit, and returns the outcome that counts.
// A command that has lacked its history has failed, and a CI step fails for changed sources. Both must be known first:
// the worker stores the exit, and would report a plain success after a restart.
func (a *Attempt) ReportExit(o *pb.Outcome) *pb.Outcome {
	if !a.hasCheckedExit && !executor.IsShell(a.Task.Spec) {
		o = a.failIfHistoryLacked(o, "the command exited with 0")
		o = a.addChangedSources(o)
	}
	a.hasCheckedExit = true
	a.Task.ReportExit(o)
	return o
}

// failIfHistoryLacked turns a success into a failure if git has lacked history that the client could have sent.
// The failure has no exit code, so that --retry-exit-codes ignores it.
func (a *Attempt) failIfHistoryLacked(o *pb.Outcome, what string) *pb.Outcome {
	if o.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED || !a.Task.Files.Workspace().CheckHistory(a.tree) {
		return o
	}
	return executor.Failed("%s, but %s%s", what, layers.MissedHistoryWarning, layers.MissedHistoryAdvice)
}
