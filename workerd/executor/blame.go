package executor

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/supervise"
)

const notRepeatedLine = "The worker may be at fault, but a job with a concurrency key or --at-most-once is not repeated."

// examineMachine records in t.Facts what could make the machine responsible for the end of the build.
func (t Task) examineMachine(ctx context.Context, out io.Writer) {
	f := t.Facts
	f.Machine.IsDiskFull = t.Disks.HasFailedForSpace()
	f.Machine.HasMadeRoom = t.Disks.HasCausedFailure()
	f.Machine.IsDiskBroken = t.Disks.HasFoundBrokenDisk()
	f.Machine.HasPromisedMemory = t.MemoryReserved
	f.Machine.Termination = findTermination(f.Build.Err)
	wait := outage.LastInterruption(ctx)
	if _, isLimit := errors.AsType[*TimeLimitError](wait.Cause); isLimit {
		f.Machine.LastRequest = wait.Last
	}

	// These two take time, so each is asked only if nothing else explains the end.
	if verdict.IsUnexplained(*f) && t.IsMachineStopping != nil {
		f.Machine.IsShuttingDown = t.IsMachineStopping()
	}
	if verdict.IsUnexplained(*f) && verdict.JudgeEnd(*f).Outcome.Kind == pb.OutcomeKind_OUTCOME_FAILED {
		f.Machine.HealthErr = t.checkHealth(ctx)
	}

	if f.Job.IsDeployment && verdict.DeservesRepeat(*f) {
		_, _ = fmt.Fprintln(out, "\n"+notRepeatedLine) // a broken log is reported when its last line is written
	}
}

// findTermination returns how a command has ended if err says that its supervisor got SIGTERM, and otherwise nil.
func findTermination(err error) *pb.Outcome {
	shutdown, ok := errors.AsType[*supervise.ShutdownError](err)
	if !ok {
		return nil
	}
	o := Failed("%s", shutdown)
	o.ExitCode = int32(max(0, shutdown.Exit.Code))
	o.Signal = shutdown.Exit.SignalName()
	return o
}

// checkHealth runs the worker's health command and returns its error. For weir exec and weir shell
// it only starts the check and returns nil: a person is waiting, and the check cannot change the
// result.
func (t Task) checkHealth(ctx context.Context) error {
	if t.CheckWorker == nil {
		return nil
	}
	if t.isCommand() {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = t.CheckWorker(ended)
		return nil
	}
	defer phase.Begin(ctx, phase.Checking)()
	err := t.CheckWorker(ctx)
	if err == nil && IsFenced(ctx) {
		// The failure may still count as a late result, so the check must not be cut short.
		return t.CheckWorker(context.WithoutCancel(ctx))
	}
	return err
}

// isCommand reports whether the job is a command of weir exec or weir shell.
func (t Task) isCommand() bool { return t.Spec.GetStreams() || t.Spec.GetWorkspace() != nil }
