package session

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func TestWorkersWithLeasesComeFirst(t *testing.T) {
	longest := func(c crowd, leases bool) (most time.Duration) {
		for range 200 {
			most = max(most, c.pause(leases))
		}
		return most
	}
	few, many := crowd{beat: 3 * time.Second}, crowd{window: 25 * time.Second, beat: 3 * time.Second}
	refused := few
	for range 100 {
		refused.busy()
	}
	for _, c := range []struct {
		crowd  crowd
		leases bool
		want   time.Duration
	}{{few, false, 0}, {many, false, many.window}, {many, true, many.beat}, {refused, false, maxBusyWindow}, {refused, true, few.beat}} {
		if got := longest(c.crowd, c.leases); got < c.want/2 || got > c.want {
			t.Errorf("%+v: pauses of up to %v", c, got)
		}
	}
}

func TestAWorkerWaitsForABusyLeaderWithoutAskingOthers(t *testing.T) {
	c := sessiontest.Start(t, 2)
	l := sessiontest.NewLeader()
	var hellos, redirects atomic.Int64
	c.Nodes[0].OnSession(func(s sessiontest.Stream) error {
		if hellos.Add(1) == 1 {
			redirects.Store(0)
			return sessiontest.Refuse(codes.Unavailable, reason.Busy, "too many")(s)
		}
		return l.Serve(s)
	})
	c.Nodes[1].OnSession(func(s sessiontest.Stream) error {
		redirects.Add(1)
		return sessiontest.Redirect(c.Nodes[0].Addr)(s)
	})
	start(t, c, nil, c.Nodes[1])
	next(t, l.Hellos, "a session")
	if n := redirects.Load(); n > 0 {
		t.Errorf("the follower was asked %d more times", n)
	}
}
