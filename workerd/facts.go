package workerd

import (
	"context"
	"errors"
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// completeFacts adds what only the daemon knows of an attempt that has ended with err, which may be nil.
func (a *attempt) completeFacts(f *verdict.Facts, err error) {
	f.Progress = a.progress.State()
	f.Exit = a.exit.Load()
	f.Machine.LacksAccess = a.waits.LacksAccess()
	f.Err = err
	f.ErrKind = classifyError(err)

	cause := context.Cause(a.ctx)
	moved, isMoved := errors.AsType[*outage.MovedError](cause)
	switch {
	case isMoved:
		f.Stop = verdict.Moved
		f.Move = describeMove(moved)
	case errors.Is(cause, errShuttingDown):
		f.Stop = verdict.HandedBack
	case cause != nil:
		f.Stop = verdict.Stopped
	}
}

func classifyError(err error) verdict.ErrKind {
	_, isRefused := errors.AsType[*grantRefusedError](err)
	switch {
	case isRefused:
		return verdict.GrantRefused
	case errors.Is(err, transfer.ErrFilesAway):
		return verdict.FilesAway
	case errors.Is(err, executor.ErrKilled):
		return verdict.Killed
	default:
		return verdict.OtherError
	}
}

// decideReport returns the report on an attempt, with one short line as its message, and valid UTF-8 as its output.
func decideReport(f verdict.Facts) *pb.Outcome {
	o := verdict.Decide(f)
	o.Message = oneLine(o.Message)
	o.Signal = oneLine(o.Signal)
	o.Output = strings.ToValidUTF8(o.Output, "")
	return o
}

// restartedOutcome is the report on an attempt of which a restart of the worker has left nothing.
func restartedOutcome() *pb.Outcome { return decideReport(verdict.Facts{Stop: verdict.Restarted}) }
