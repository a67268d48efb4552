package executor

import (
	"context"
	"errors"
	"sync"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/supervise"
)

// ServeGuests calls run for each of the task's guests until ctx is done, and then waits for those
// calls to return. The context that run gets ends when the guest hangs up. run must return
// supervise.ErrCommandEnded if the job ends before the guest.
func (t Task) ServeGuests(ctx context.Context, run func(context.Context, Guest) (*pb.Outcome, error)) {
	var running sync.WaitGroup
	defer running.Wait()
	for guests := t.Guests; ; {
		select {
		case g, isOpen := <-guests:
			if !isOpen {
				guests = nil
				continue
			}
			running.Go(func() { g.Ended(runGuest(ctx, g, run)) })
		case <-ctx.Done():
			return
		}
	}
}

func runGuest(ctx context.Context, g Guest, run func(context.Context, Guest) (*pb.Outcome, error)) (*pb.Outcome, error) {
	defer g.Console.reportStopAfter(ctx)()
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		select {
		case <-g.Hangup:
			cause := &CancelledError{Reason: "its user has hung up"}
			if g.Signal != nil {
				cause.Signal = g.Signal()
			}
			cancel(cause)
		case <-ctx.Done():
		}
	})
	outcome, err := run(ctx, g)
	switch {
	case ctx.Err() != nil:
		return Ended(ctx)
	case errors.Is(err, supervise.ErrCommandEnded):
		return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: "the job has ended"}, nil
	}
	return BlameJob(outcome, err)
}
