package session

import (
	"context"
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// startLargeCluster starts three nodes, of which the first leads and tells its workers the window.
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

func TestFailoverNeedsNoHandshake(t *testing.T) {
	t.Parallel()
	c, l := startLargeCluster(t, time.Second)
	startSession(t, c, nil, c.Nodes[0])
	awaitOpenConns(t, 1, c.Nodes...)
	awaitHeartbeats(t, l)

	var asked atomic.Int64
	for _, n := range c.Nodes[1:] { // they have not noticed the leader's death yet
		n.OnSession(func(s sessiontest.Stream) error {
			asked.Add(1)
			return sessiontest.Redirect(c.Nodes[0].Addr)(s)
		})
	}
	c.Nodes[0].Kill()
	testenv.WaitUntil(t, "the worker to ask again", func() bool { return asked.Load() >= 2 })
	next := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[2].OnSession(next.Serve)
	c.Nodes[1].OnSession(sessiontest.Redirect(c.Nodes[2].Addr))
	receiveWithin(t, next.Hellos, "a session with the new leader")
	for _, n := range c.Nodes[1:] {
		if accepted, _ := n.Conns(); accepted != 1 {
			t.Errorf("%s has accepted %d connections, want only the spare one", n.Addr, accepted)
		}
	}
}

// A worker that waited for an answer on each dead connection in turn would lose its leases.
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

func TestSpareConnsOutliveASilentLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c, l := startLargeCluster(t, time.Millisecond)
	startSession(t, c, nil, c.Nodes[0])
	awaitOpenConns(t, 1, c.Nodes...)
	awaitHeartbeats(t, l)

	next := sessiontest.NewLeader(c.Addresses()...)
	c.Nodes[1].OnSession(next.Serve)
	c.Nodes[0].Cut()
	receiveWithin(t, next.Hellos, "a session with the new leader")
	if accepted, _ := c.Nodes[1].Conns(); accepted != 1 {
		t.Errorf("the new leader has accepted %d connections, want only the spare one", accepted)
	}
}

// Neither a broken spare connection nor a follower that names the lost leader keeps a worker beyond its turn.
func TestSpareConnsDoNotDelayTheTurn(t *testing.T) {
	const lost, follower = "lost:1", "follower:1"
	ctx, cancel := context.WithTimeout(t.Context(), deadline)
	defer cancel()
	s := &Session{host: &fakeHost{}, log: hclog.NewNullLogger(), route: newRoute([]string{lost, follower}, nil)}
	s.spread = reconnectSpread{window: 10_000 * time.Hour, lost: lost, turn: time.Now().Add(time.Hour)}
	testenv.Must(t, s.handleRefusal(ctx, dialTarget{addr: follower}, syscall.ECONNRESET, time.Now()))
	if ctx.Err() != nil {
		t.Fatal("the worker drew a second delay after a broken connection")
	}

	s.conns = map[string]*conn{follower: {}}
	s.route.leader, s.spread.turn = lost, time.Now().Add(20*time.Millisecond)
	s.awaitTurn(ctx, dialTarget{addr: lost})
	if ctx.Err() != nil {
		t.Error("the worker slept beyond its turn after a redirect")
	}
}

// Handshakes for spare connections must not take the place of those that workers need to get a session.
func TestSpareConnsWaitForOtherWorkers(t *testing.T) {
	const window = 10 * time.Second
	start := time.Now()
	plan := sparePlan{notBefore: start.Add(time.Minute), dialAt: map[string]time.Time{}}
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

// A check that the end of the session cuts short says something only if the leader was silent.
func TestUnfinishedCheckClosesSparesOnlyAfterSilence(t *testing.T) {
	c := sessiontest.Start(t, 1)
	for cause, want := range map[error]int{errSilent: 0, io.ErrUnexpectedEOF: 1} {
		s := New(Config{Capability: c.Capability(t)}, &fakeHost{}, hclog.NewNullLogger(), nil)
		_, err := s.getOrDial(t.Context(), dialTarget{addr: c.Nodes[0].Addr, timeout: deadline})
		testenv.Must(t, err)
		ctx, end := context.WithCancelCause(t.Context())
		end(cause)
		s.closeSilentSpares(ctx, "leader:1")
		if len(s.conns) != want {
			t.Errorf("%v: %d connections are left, want %d", cause, len(s.conns), want)
		}
		s.closeAll()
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

func TestSmallClusterGetsNoSpareConns(t *testing.T) {
	t.Parallel()
	c, l := startLargeCluster(t, 0)
	startSession(t, c, nil, c.Nodes[1])
	awaitHeartbeats(t, l)
	awaitOpenConns(t, 0, c.Nodes[1:]...)
	if accepted, _ := c.Nodes[2].Conns(); accepted > 0 {
		t.Errorf("a follower that the worker never asked has accepted %d connections", accepted)
	}
}

// A connection that was opened under the old authority must not carry the new capability's token.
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
	conn.Connect()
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

// A worker that waits for its turn asks on its spare connections, and opens no other.
func TestHandshakesWaitForTheTurn(t *testing.T) {
	const lost, follower, restarted = "lost:1", "follower:1", "restarted:1"
	for _, c := range []struct {
		target, leader string
		waits, dials   bool
	}{
		{target: follower, dials: true},
		{target: restarted},
		{target: lost, leader: lost},
		{target: restarted, leader: restarted, waits: true, dials: true},
	} {
		s := &Session{host: &fakeHost{}, route: &route{leader: c.leader}, conns: map[string]*conn{follower: {}}}
		s.spread = reconnectSpread{lost: lost, turn: time.Now().Add(time.Hour)}
		if c.waits {
			s.spread.turn = time.Now().Add(20 * time.Millisecond)
		}
		dials := s.awaitTurn(t.Context(), dialTarget{addr: c.target})
		waited := !time.Now().Before(s.spread.turn)
		if dials != c.dials || waited != c.waits {
			t.Errorf("%+v: dials %v, waited %v", c, dials, waited)
		}
	}
}
