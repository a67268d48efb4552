package client

import (
	"context"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func TestCallersDeadlineIsNotBlamedOnANode(t *testing.T) {
	var told []string
	cl := newCluster(t, &fakeNode{}).client(t, Options{Notice: func(line string) { told = append(told, line) }})
	ctx, cancel := context.WithTimeout(t.Context(), deadlineMargin)
	defer cancel()
	try := cl.tryFor(ctx, DefaultRetryFor)
	defer try.stop()
	for try.pauseForRetry(status.Error(codes.DeadlineExceeded, "context deadline exceeded")) {
	}
	if len(told) > 0 {
		t.Errorf("the user is told %q", told)
	}
}
