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
	few, many := reconnectSpread{ttl: 15 * s}, reconnectSpread{ttl: 15 * s, window: 25 * s}
	refused, fresh := few, reconnectSpread{}
	for range 100 {
		refused.recordBusy()
		few.recordTimeout()
		fresh.recordTimeout()
	}
	for _, c := range []struct {
		crowd           reconnectSpread
		leases          bool
		unrenewed, want time.Duration
	}{
		{few, false, 0, 0}, {many, false, 0, 25 * s}, {many, true, 7 * s, s}, {many, true, 20 * s, 4 * s},
		{refused, false, 0, 30 * s}, {refused, true, 0, s}, {fresh, false, 0, 4 * s},
	} {
		if got := c.crowd.maxDelay(c.leases, c.unrenewed); got != c.want {
			t.Errorf("%+v: it spares %v", c, got)
		}
	}
}

// A node of an earlier release refuses hellos that come early. The worker then waits as long as that
// release's workers do, and no longer.
func TestEarlyRefusalDoesNotWidenTheWindow(t *testing.T) {
	for _, untilTurn := range []time.Duration{time.Hour, -time.Millisecond} {
		spread := reconnectSpread{window: 5 * time.Second, turn: time.Now().Add(untilTurn)}
		for _, want := range []time.Duration{5 * time.Second, 10 * time.Second} {
			spread.recordBusy()
			if spread.window != want {
				t.Errorf("with the turn in %v, the window is %v, want %v", untilTurn, spread.window, want)
			}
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
