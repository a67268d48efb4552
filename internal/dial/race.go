package dial

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"
)

// Race runs attempts 0 to count-1 concurrently, with staggered starts. It starts the next attempt
// when one has failed or delay has passed, and lets the earlier attempts continue. The first
// success cancels the others. Race waits for all started attempts, and returns the index of the
// winner, or -1 if all have failed.
func Race(ctx context.Context, count int, delay time.Duration, attempt func(ctx context.Context, i int) bool) (winner int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan int)
	winner = -1
	for started, ended := 0, 0; ended < count; {
		var next <-chan time.Time
		if started < count {
			go func(i int) {
				if !attempt(ctx, i) {
					i = -1
				}
				results <- i
			}(started)
			started++
			next = time.After(delay)
		}
		select {
		case <-next:
		case result := <-results:
			ended++
			if winner < 0 && result >= 0 {
				winner, count = result, started
				cancel()
			}
		}
	}
	return winner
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
