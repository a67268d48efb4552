package executor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/logtext"
	"github.com/weirbuild/weir/internal/protocol/phasetext"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/attempt/phase"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/process/usage"
)

// Logged begins a log with a line that names the worker, and ends it with a line that gives the
// attempt's result. A line before the last says where the time went and what the job used. That
// line is left out if the job only waited and ran, and used little memory, so that the log of a
// small, plain command has nothing but its output between the first line and the last.
func Logged(next Executor, worker string) Executor { return logged{next, worker} }

type logged struct {
	next   Executor
	worker string
}

func (e logged) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	log := &lineWriter{to: out, atStart: true}
	if err := log.writeLine(FirstLine(e.worker)); err != nil {
		return nil, fmt.Errorf("write log: %w", err)
	}
	for _, warning := range t.Warnings {
		_ = log.writeLine("Warning: " + warning) // a broken log is reported when its last line is written
		t.Console.ShowNotice("warning: " + warning)
	}
	outcome, err := e.next.Run(ctx, t, log)
	phases := phase.Spent(ctx)
	used := usage.MeterOf(ctx).Total()
	if slices.ContainsFunc(phases, isWorkersPhase) || isWorthShowing(used, t.Spec) {
		// a broken log is reported when its last line is written
		_ = log.writeLine(logtext.Time + phasetext.FormatWithUsage(phases, used))
	}
	last := lastLine(outcome, err, t.EarlierFailure)
	if offer, isLate := t.Files.Offer(); isLate {
		last = lastLine(offer.Result, nil, t.EarlierFailure)
	}
	if logErr := log.writeLine(last); logErr != nil {
		return nil, errors.Join(err, fmt.Errorf("write log: %w", logErr))
	}
	return outcome, err
}

// notableMemory is the peak memory use from which a job's log always shows its resource usage.
const notableMemory = 64 << 20

// isWorthShowing reports whether a job's usage could help its owner to choose --memory.
func isWorthShowing(used *pb.Usage, spec *pb.JobSpec) bool {
	hasRequest := spec.GetLimits().GetMemoryBytes() > 0
	return used != nil && (hasRequest || used.PeakMemoryBytes >= notableMemory)
}

// isWorkersPhase reports whether p is a phase in which the worker did something for the job, such
// as fetching, and not just waiting or running.
func isWorkersPhase(p *pb.Phase) bool {
	return p.Name != string(phase.Waiting) && p.Name != string(phase.Running)
}

// FirstLine returns the first line of every log.
func FirstLine(worker string) string { return logtext.BuildingOn + worker }

// LastLine returns the last line of the log of a build that has a result.
func LastLine(o *pb.Outcome) string { return lastLine(o, nil, "") }

func lastLine(o *pb.Outcome, err error, earlierFailure string) string {
	_, away := errors.AsType[*outage.Error](err)
	switch {
	case away:
		return logtext.JobStopped + ": " + verdict.OneLine(err.Error())
	case err != nil:
		return logtext.JobStopped + " by its worker: " + verdict.OneLine(err.Error())
	case o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && earlierFailure != "":
		return logtext.JobSucceeded + ", but " + verdict.OneLine(earlierFailure)
	case o.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		return logtext.JobSucceeded
	case o.GetKind() == pb.OutcomeKind_OUTCOME_CANCELLED:
		return logtext.JobCancelled
	default:
		return strings.TrimSuffix(logtext.JobFailed+": "+verdict.OneLine(o.GetMessage()), ": ")
	}
}

// lineWriter tracks whether the next write begins a line.
type lineWriter struct {
	to      io.Writer
	atStart bool
}

func (w *lineWriter) Write(p []byte) (int, error) {
	n, err := w.to.Write(p)
	if n > 0 {
		w.atStart = p[n-1] == '\n'
	}
	return n, err
}

func (w *lineWriter) writeLine(s string) error {
	if !w.atStart {
		s = "\n" + s
	}
	_, err := io.WriteString(w, s+"\n")
	return err
}
