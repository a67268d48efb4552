package executor

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/phase"
)

// BlameWorker turns a failed build into an error, so that the job starts again, if the worker is known to be at
// fault: its health command fails, or it has not kept the memory that was reserved for the job.
func BlameWorker(next Executor) Executor { return blameWorker{next} }

type blameWorker struct{ next Executor }

// ErrReservationBroken is the error of a job that the machine's lack of memory has killed within its request.
var ErrReservationBroken = errors.New("the worker ran out of memory, and the kernel killed the job although it was within its --memory")

func (e blameWorker) Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error) {
	o, err := e.next.Run(ctx, t, out)
	if err != nil || o.GetKind() != pb.OutcomeKind_OUTCOME_FAILED || o.MemoryKill == pb.MemoryKill_MEMORY_KILL_OWN_LIMIT {
		return o, err
	}
	if o.MemoryKill == pb.MemoryKill_MEMORY_KILL_MACHINE && t.MemoryReserved && t.IsRepeatable() {
		return nil, ErrReservationBroken
	}
	if t.CheckWorker == nil {
		return o, nil
	}
	if !t.IsRepeatable() {
		ended, cancel := context.WithCancel(ctx)
		cancel()
		_ = t.CheckWorker(ended) // it cannot change this result, so the user does not wait for it
		return o, nil
	}
	defer phase.Begin(ctx, phase.Checking)()
	if broken := t.CheckWorker(ctx); broken != nil {
		return nil, fmt.Errorf("the build failed (%s), and %w", o.Message, broken)
	}
	return o, nil
}

// IsRepeatable reports whether weir may run the job again after it has started. It never repeats a command
// of weir exec or weir shell.
func (t Task) IsRepeatable() bool { return !t.Spec.GetStreams() && t.Spec.GetWorkspace() == nil }
