package client

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// Time spent waiting for a node to connect does not count as time in which the stream worked.
func TestWatchGivesUp(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	a := &fakeNode{}
	cl := newCluster(t, a).client(t, Options{RetryFor: servedThreshold + time.Second})
	a.server.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := cl.Watch(ctx, &pb.WatchRequest{Id: 1}, nil)
	if _, down := errors.AsType[*UnavailableError](err); !down {
		t.Errorf("got %v", err)
	}
}
