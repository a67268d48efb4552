package session

import (
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

func TestReconnectDelayIsShorterWithLeases(t *testing.T) {
	const s = time.Second
	spread := reconnectSpread{ttl: 15 * s}
	for _, c := range []struct {
		leases          bool
		unrenewed, want time.Duration
	}{{false, 0, 25 * s}, {true, 7 * s, s}, {true, 20 * s, 4 * s}} {
		if got := spread.limitDelay(25*s, c.leases, c.unrenewed); got != c.want {
			t.Errorf("%+v: the delay is %v", c, got)
		}
	}
}

func TestBusyDelayGrowsWithoutAWindow(t *testing.T) {
	var spread reconnectSpread
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 30, 30} {
		if got := spread.recordBusy(true, epoch); got != want*time.Second {
			t.Errorf("the delay is %v, want %v", got, want*time.Second)
		}
	}
}

func TestBusyLeaderIsRetriedDirectly(t *testing.T) {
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
	startSession(t, c, nil, c.Nodes[1])
	receiveWithin(t, l.Hellos, "a session")
	if n := redirects.Load(); n > 0 {
		t.Errorf("the follower was asked %d more times", n)
	}
}
