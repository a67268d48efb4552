package executor

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

// BlameWorker decides whether a failed build runs again. If the worker is known to be at fault and
// the job is repeatable, the failure becomes an error, for which the cluster starts a new attempt.
// The worker is at fault if
//
//   - the build's output reports a full disk, and the disk has room now,
//   - the build's output reports a read-only or failing disk, and the worker cannot write there either,
//   - the job did not get the memory that was reserved for it, or
//   - the worker's health command fails.
func BlameWorker(next Executor) Executor { return blameWorker{next} }

type blameWorker struct{ next Executor }

// ErrReservationBroken means that the kernel killed a job because the machine ran out of memory,
// although the job used no more than it had reserved.
var ErrReservationBroken = errors.New("the worker ran out of memory, and the kernel killed the job although it was within its --memory")

const notRepeatedLine = "The worker may be at fault, but a job with a concurrency key is not repeated."

func (e blameWorker) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	o, err := e.next.Run(ctx, t, out)
	if err != nil && t.Disks.HasCausedFailure() {
		return nil, fmt.Errorf("%s%w", repeat.FullDiskPrefix, err)
	}
	if err != nil || o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED {
		return o, err
	}
	note, fault := t.findWorkersFault(ctx, o)
	if fault != nil && t.IsRepeatable() {
		return nil, fault
	}
	if fault != nil && t.hasConcurrencyKey() {
		_, _ = fmt.Fprintln(out, "\n"+notRepeatedLine) // a broken log is reported when its last line is written
	}
	if note != "" {
		o = proto.CloneOf(o)
		o.Message = oneLine(o.Message + "; " + note)
	}
	return o, nil
}

// findWorkersFault returns the worker's fault that explains a failed build, or nil. note is for the
// outcome's message in case the build is not repeated. It is empty unless it adds to what the
// outcome and the log already say.
func (t Task) findWorkersFault(ctx context.Context, o *pb.Outcome) (note string, fault error) {
	switch {
	case t.Disks.HasCausedFailure():
		return "", errors.New(repeat.FullDiskPrefix + o.Message)
	case t.Disks.HasFoundBrokenDisk():
		return "the worker cannot write to its disk", errors.New(repeat.BrokenDiskPrefix + o.Message)
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT:
		return "", nil
	case o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE && t.MemoryReserved:
		return "", ErrReservationBroken
	}
	if broken := t.checkHealth(ctx); broken != nil {
		return broken.Error(), fmt.Errorf("%s%s), and %w", repeat.HealthCheckPrefix, o.Message, broken)
	}
	return "", nil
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
	return t.CheckWorker(ctx)
}

// isCommand reports whether the job is a command of weir exec or weir shell.
func (t Task) isCommand() bool { return t.Spec.GetStreams() || t.Spec.GetWorkspace() != nil }

// hasConcurrencyKey reports whether the job may be a deployment, which must not run twice.
func (t Task) hasConcurrencyKey() bool { return t.Spec.GetConcurrency().GetKey() != "" }

// IsRepeatable reports whether the job and its pool allow a failed build to run again.
func (t Task) IsRepeatable() bool { return t.MayRepeat && repeat.IsAllowed(t.Spec) }
