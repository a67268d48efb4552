package executor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/proto/longoutput"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
)

// The causes with which an attempt's context ends.
var (
	// ErrCancelled means that somebody cancelled the job. Its processes get SIGTERM and a grace
	// period.
	ErrCancelled = errors.New("job cancelled")
	// ErrFenced means that the lease is over, so another worker may be running the job. Its
	// processes are killed at once.
	ErrFenced = errors.New("the cluster has ended this attempt's lease")
	// ErrKilled means that the worker was told to stop without waiting. The job's processes are
	// killed at once.
	ErrKilled = errors.New("the worker was told to stop at once")
	// ErrUnrenewed means that the lease was not renewed in time. The cluster may consider the
	// worker lost and start another job with the same concurrency key, so this job's processes are
	// killed at once.
	ErrUnrenewed = errors.New("the worker lost contact with the cluster, and a job with a concurrency key must not run without it")
)

// CancelledError is ErrCancelled with the reason that was given.
type CancelledError struct {
	Reason string
	Signal syscall.Signal // the signal that the user sent; 0: none
}

// StopSignal implements supervise.StopCause.
func (e *CancelledError) StopSignal() syscall.Signal { return e.Signal }

func (e *CancelledError) Error() string { return ErrCancelled.Error() + ": " + e.Reason }
func (e *CancelledError) Unwrap() error { return ErrCancelled }

// TimeLimitError is the cause with which Timed ends a context.
type TimeLimitError struct{ Limit time.Duration }

func (e *TimeLimitError) Error() string {
	return fmt.Sprintf("time limit of %s reached", e.Limit)
}

// Ended returns what an executor should return for an attempt that it stopped because ctx
// was done: an outcome if the job was cancelled or timed out, otherwise the cause as an
// error.
func Ended(ctx context.Context) (*pb.Outcome, error) {
	cause := context.Cause(ctx)
	cancelled, isCancelled := errors.AsType[*CancelledError](cause)
	limit, isLimit := errors.AsType[*TimeLimitError](cause)
	switch {
	case isCancelled:
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: cancelled.Reason}, nil
	case errors.Is(cause, ErrCancelled):
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: "cancelled"}, nil
	case isLimit:
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT, Message: limit.Error()}, nil
	default:
		return nil, cause
	}
}

// Returned is the outcome of a job that the worker gives back to the cluster, either before
// starting it or after killing it. The cluster queues the job again, and counts no failed attempt.
func Returned(why string) *pb.Outcome {
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Message: why}
}

// Withdrawn is the outcome of a job that the worker ends before starting it, because its client has to submit another.
func Withdrawn(why string) *pb.Outcome {
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: why}
}

// Grace returns how long an attempt's processes have between SIGTERM and SIGKILL. That is gracePeriod if
// the job was cancelled or reached its time limit, and 0 for any other cause.
func Grace(cause error, gracePeriod time.Duration) time.Duration {
	if _, isLimit := errors.AsType[*TimeLimitError](cause); errors.Is(cause, ErrCancelled) || isLimit {
		return gracePeriod
	}
	return 0
}

// Succeeded is the outcome of a successful build. It lists the base images that the build
// used, with their digests, as many as fit.
func Succeeded(output string, bases []string) *pb.Outcome {
	o := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED, Output: output}
	if len(bases) > 0 {
		o.Message = verdict.OneLine("based on " + strings.Join(slices.Compact(slices.Sorted(slices.Values(bases))), ", "))
	}
	return o
}

// MaxOutput is the longest output of a job, in bytes.
const MaxOutput = longoutput.MaxBytes

// WithOutput adds a job's output to its outcome. If the output is too long, it records that flaw instead.
func (t Task) WithOutput(o *pb.Outcome, output string) *pb.Outcome {
	o.Output = output
	if len(output) > MaxOutput {
		o.Output = ""
		t.Facts.Flaws.HasTooLongOutput = true
	}
	return o
}

// Failed is the outcome of a build that failed by its own fault, such as a bad context or
// a missing program. It shortens a long message.
func Failed(format string, args ...any) *pb.Outcome {
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, Message: verdict.OneLine(fmt.Sprintf(format, args...))}
}

// BlameJob turns an error that is the job's fault into its outcome. It takes the results of one call, so it replaces
// no outcome. What spoils a success afterwards is a verdict.Flaws.
func BlameJob(o *pb.Outcome, err error) (*pb.Outcome, error) {
	failure, ok := errors.AsType[*jobfault.Failure](err)
	if !ok {
		return o, err
	}
	o = Failed("%s", err)
	o.ExitCode = int32(failure.ExitCode)
	o.MemoryKill = failure.MemoryKill
	return o, nil
}
