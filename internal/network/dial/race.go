package dial

import (
	"context"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// Race holds concurrent attempts to reach a node. Its owner decides when the next attempt starts
// and which result wins, and calls Stop once.
type Race[T any] struct {
	Results chan Result[T]
	Started int // the number of attempts so far

	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// Result is what an attempt has returned. Index is 0 for the attempt that started first.
type Result[T any] struct {
	Index int
	Value T
	Err   error
}

// NewRace returns a race without attempts.
func NewRace[T any](ctx context.Context) *Race[T] {
	ctx, cancel := context.WithCancel(ctx)
	return &Race[T]{Results: make(chan Result[T]), ctx: ctx, cancel: cancel}
}

// Start runs an attempt beside the earlier ones.
func (r *Race[T]) Start(attempt func(ctx context.Context, index int) (T, error)) {
	index := r.Started
	r.Started++
	r.running.Go(func() {
		value, err := attempt(r.ctx, index)
		r.Results <- Result[T]{index, value, err}
	})
}

// Stop cancels the attempts and waits for them. discard, unless nil, gets each success that the
// owner has not received.
func (r *Race[T]) Stop(discard func(T)) {
	r.cancel()
	go func() {
		r.running.Wait()
		close(r.Results)
	}()
	for late := range r.Results {
		if late.Err == nil && discard != nil {
			discard(late.Value)
		}
	}
}

// First races attempts 0 to count-1. It starts the next attempt when one has failed or delay has
// passed. It returns the first success, or the error of attempt 0 if all have failed.
func First[T any](
	ctx context.Context,
	count int,
	delay time.Duration,
	attempt func(context.Context, int) (T, error),
	discard func(T),
) (none T, err error) {
	race := NewRace[T](ctx)
	defer race.Stop(discard)
	for failed := 0; failed < count; {
		var next <-chan time.Time
		if race.Started < count {
			race.Start(attempt)
			next = time.After(delay)
		}
		select {
		case <-next:
		case r := <-race.Results:
			if r.Err == nil {
				return r.Value, nil
			}
			if r.Index == 0 {
				err = r.Err
			}
			failed++
		}
	}
	return none, err
}

// PastSilence dials one address, and dials it again after each delay while the first dial is
// unanswered, because a load balancer may have chosen a frozen node. It returns the first success,
// or the error of the first dial, which must have a timeout.
func PastSilence[T any](ctx context.Context, delay time.Duration, dial func(context.Context, int) (T, error), discard func(T)) (T, error) {
	race := NewRace[T](ctx)
	defer race.Stop(discard)
	race.Start(dial)
	for again := time.Tick(delay); ; {
		select {
		case <-again:
			race.Start(dial)
		case r := <-race.Results:
			if r.Err == nil || r.Index == 0 {
				return r.Value, r.Err
			}
		}
	}
}

// Probe returns nil once a node has answered on an open connection. gRPC has no API for sending a
// ping, so Probe calls a method that does not exist. That has no effect, and is cheap for a node of
// any release.
func Probe(ctx context.Context, conn grpc.ClientConnInterface) error {
	err := conn.Invoke(ctx, "/weir.NoSuchService/Ping", &emptypb.Empty{}, &emptypb.Empty{})
	if status.Code(err) == codes.Unimplemented {
		return nil
	}
	return err
}
