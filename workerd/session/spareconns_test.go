package session

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// startLargeCluster starts three nodes. The first is the leader, and sends its workers the given
// reconnect window, as a large cluster would.
func startLargeCluster(t *testing.T, window time.Duration) (*sessiontest.Cluster, *sessiontest.Leader) {
	c := sessiontest.Start(t, 3)
	l := sessiontest.NewLeader(c.Addresses()...)
	l.ReconnectWindow = window
	c.Nodes[0].OnSession(l.Serve)
	for _, n := range c.Nodes[1:] {
		n.OnSession(sessiontest.Redirect(c.Nodes[0].Addr))
	}
	return c, l
}

func awaitOpenConns(t *testing.T, want int, nodes ...*sessiontest.Node) {
	t.Helper()
	for _, n := range nodes {
		testenv.WaitUntil(t, "the number of connections to "+n.Addr, func() bool {
			_, open := n.Conns()
			return open == want
		})
	}
}

// awaitHeartbeats waits until the worker has had time to act on the answer to a heartbeat.
func awaitHeartbeats(t *testing.T, l *sessiontest.Leader) {
	t.Helper()
	before, _ := l.Beats()
	testenv.WaitUntil(t, "two heartbeats", func() bool {
		beats, _ := l.Beats()
		return beats >= before+2
	})
}

// The worker must not send its hello on spare connections that have gone silent. If it waited for
// an answer on each in turn, its leases would expire.
func TestSilentSpareConnsAreNotUsed(t *testing.T) {
	t.Parallel()
	c, l := startLargeCluster(t, time.Millisecond)
	startSession(t, c, func(s *Session) { s.timing.welcomeTimeout = time.Hour }, c.Nodes[0])
	awaitOpenConns(t, 1, c.Nodes...)
	awaitHeartbeats(t, l)

	next := sessiontest.NewLeader(c.Addresses()...)
	for _, n := range c.Nodes {
		n.ForgetConns()
		n.OnSession(next.Serve)
	}
	receiveWithin(t, next.Hellos, "a session on a new connection")
}

// Handshakes for spare connections must not take the place of those that workers need to get a session.
func TestSpareConnsWaitForOtherWorkers(t *testing.T) {
	const window = 10 * time.Second
	start := time.Now()
	plan := spareConnPlan{notBefore: start.Add(time.Minute), dialAt: map[string]time.Time{}}
	for _, step := range []struct {
		name       string
		at, window time.Duration
		isDue      bool
	}{
		{"at first", 0, window, false},
		{"while others return", 59 * time.Second, window, false},
		{"while the pool fills", time.Hour, 2 * window, false},
		{"while it still fills", 2 * time.Hour, 3 * window, false},
		{"when the time is drawn", 3 * time.Hour, 3 * window, false},
		{"a window later, with a few more workers", 3*time.Hour + 3*window, 3*window + 50*time.Millisecond, true},
	} {
		plan.setWindow(step.window)
		if got := plan.isDue("node:1", start.Add(step.at)); got != step.isDue {
			t.Errorf("%s: due is %v", step.name, got)
		}
	}
}

func TestSpareConnReturnsAfterARestart(t *testing.T) {
	t.Parallel()
	c, _ := startLargeCluster(t, time.Second)
	startSession(t, c, nil, c.Nodes[0])
	awaitOpenConns(t, 1, c.Nodes...)
	c.Nodes[1].Kill()
	c.Nodes[1].Start(t)
	awaitOpenConns(t, 1, c.Nodes[1])
}

// A spare connection that was verified against the old CA must be closed when the capability is
// reloaded, so that it never carries the new token.
func TestSpareConnsEndWithTheirAuthority(t *testing.T) {
	t.Parallel()
	c, l := startLargeCluster(t, time.Second)
	w := startSession(t, c, nil, c.Nodes[0])
	awaitOpenConns(t, 1, c.Nodes...)
	awaitHeartbeats(t, l)
	var hellos atomic.Int64
	for _, n := range c.Nodes {
		n.OnSession(func(sessiontest.Stream) error {
			hellos.Add(1)
			return nil
		})
	}

	other, err := capability.New(capability.NewToken(), c.Addresses(), []mtls.Pin{{1}})
	testenv.Must(t, err)
	w.Renew(other, nil)
	for _, n := range c.Nodes {
		testenv.WaitUntil(t, "a new handshake with "+n.Addr, func() bool {
			accepted, _ := n.Conns()
			return accepted > 1
		})
	}
	if n := hellos.Load(); n > 0 {
		t.Errorf("nodes that the worker no longer trusts got %d hellos", n)
	}
}

func TestConnEndsWithItsCertificate(t *testing.T) {
	c := sessiontest.Start(t, 1)
	pins := c.Capability(t).Pins()
	conn, err := dialNode(t.Context(), newDialer(nil), c.Nodes[0].Addr, pins, "test", deadline)
	testenv.Must(t, err)
	defer conn.Close()
	if !conn.isUsable(pins) {
		t.Error("a new connection is not usable")
	}
	if left := time.Until(conn.expires); left > time.Hour {
		t.Errorf("the connection lasts for %v, but its certificate for an hour", left)
	}
	conn.expires = time.Now()
	if conn.isUsable(pins) {
		t.Error("the connection is usable after its certificate has expired")
	}
}
