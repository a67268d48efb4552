package session

import (
	"bufio"
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/workerd/session/sessiontest"
)

// condition is how a node looks to a worker.
type condition string

const (
	works    condition = "works"
	cutOff   condition = "cut off" // answers, but knows no leader
	killed   condition = "killed"
	frozen   condition = "frozen"   // the kernel still accepts connections
	hidden   condition = "hidden"   // works, but a firewall drops all that does not come from the balancer
	rejected condition = "rejected" // like hidden, but the firewall refuses connections
)

const balancerAddr = "127.0.0.1:999"

// world is a cluster with the default profile and its network, for tests on a fake clock.
type world struct {
	t       *testing.T
	memory  dialtest.Memory
	cluster *sessiontest.Cluster
	addrs   []string
	leader  *sessiontest.Leader // serves the sessions of whichever node leads

	mu         sync.Mutex
	roundTrips []time.Duration
	conditions []condition
	admissions []*rate.Limiter // each node's rate limit on handshakes
	leads      int             // index of the leader, or -1
	named      int             // index of the node that followers name as leader, or -1
	nextServed int             // index of the node that gets the load balancer's next connection
	conns      []*worldConn
	streams    map[string]context.Context // each worker's latest session stream
	hellos     int
	handshakes int
	refusals   int // number of refused handshakes
}

// newWorld starts the given number of nodes. The first node is the leader.
func newWorld(t *testing.T, nodes int, window time.Duration) *world {
	w := &world{t: t, streams: map[string]context.Context{}}
	w.cluster = sessiontest.StartInMemory(t, &w.memory, nodes)
	w.addrs = w.cluster.Addresses()
	w.leader = sessiontest.NewLeader(w.addrs...)
	w.leader.ReconnectWindow, w.leader.Welcome.HeartbeatMs, w.leader.Welcome.LeaseTtlMs = window, 3000, 15000
	for i, n := range w.cluster.Nodes {
		n.OnSession(func(s sessiontest.Stream) error { return w.serveSession(i, &peekedStream{Stream: s}) })
		w.roundTrips = append(w.roundTrips, time.Millisecond)
		w.conditions = append(w.conditions, works)
		w.admissions = append(w.admissions, rate.NewLimiter(rate.Inf, 0))
	}
	return w
}

// change calls alter under the world's lock, so that its changes take effect together.
func (w *world) change(alter func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	alter()
}

// setConditionLocked sets a node's condition, and closes or silences its connections to match. The
// caller holds w.mu.
func (w *world) setConditionLocked(node int, to condition) {
	w.conditions[node] = to
	for _, c := range w.conns {
		switch {
		case c.node != node:
		case to == killed || (to == rejected && !c.isBalanced):
			_ = c.Conn.Close()
		case to == frozen || (to == hidden && !c.isBalanced):
			c.isDead.Store(true)
		}
	}
}

func (w *world) serveSession(node int, s *peekedStream) error {
	first, err := s.peek()
	if err != nil {
		return err
	}
	w.mu.Lock()
	if earlier := w.streams[first.Hello.Name]; earlier != nil && earlier.Err() == nil {
		w.t.Errorf("worker %s has said hello while its last stream is open", first.Hello.Name)
	}
	w.streams[first.Hello.Name] = s.Context()
	w.hellos++
	leads, named, condition := w.leads, w.named, w.conditions[node]
	w.mu.Unlock()
	if err := retry.Sleep(s.Context(), 5*time.Millisecond); err != nil {
		return err
	}
	switch {
	case node == leads:
		return w.leader.Serve(s)
	case condition == cutOff || named < 0 || named == node:
		return sessiontest.Redirect("")(s)
	case !first.Hello.Relay:
		return sessiontest.Redirect(w.addrs[named])(s)
	case named == leads:
		return w.leader.Serve(s)
	}
	return sessiontest.Refuse(codes.Unavailable, reason.NoLeader, "the connection to the leader failed")(s)
}

func (w *world) dial(ctx context.Context, addr string) (net.Conn, error) {
	w.mu.Lock()
	node, isBalanced := slices.Index(w.addrs, addr), addr == balancerAddr
	for tries := 0; isBalanced && tries < len(w.addrs) && (node < 0 || w.conditions[node] == killed); tries++ {
		node, w.nextServed = w.nextServed, (w.nextServed+1)%len(w.addrs)
	}
	condition, roundTrip := w.conditions[node], w.roundTrips[node]
	w.mu.Unlock()
	if condition == hidden && !isBalanced {
		roundTrip = time.Hour
	}
	if err := retry.Sleep(ctx, roundTrip); err != nil {
		return nil, err
	}
	if condition == killed || (condition == rejected && !isBalanced) {
		return nil, syscall.ECONNREFUSED
	}
	if !w.admitHandshake(node) {
		return nil, errors.New("remote error: tls: internal error")
	}
	conn, err := w.memory.Dial(ctx, w.addrs[node])
	if err != nil {
		return nil, err
	}
	c := &worldConn{Conn: conn, node: node, isBalanced: isBalanced}
	c.received = bufio.NewReaderSize(delayedReader{c, roundTrip}, 8<<10)
	c.isDead.Store(condition == frozen)
	w.change(func() { w.conns = append(w.conns, c) })
	return c, nil
}

func (w *world) admitHandshake(node int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.admissions[node].Allow() {
		w.refusals++
		return false
	}
	w.handshakes++
	return true
}

// worldConn is a worker's end of a connection. A dead connection loses all data.
type worldConn struct {
	net.Conn
	received   *bufio.Reader
	node       int
	isBalanced bool
	isDead     atomic.Bool
}

func (c *worldConn) Read(p []byte) (int, error) { return c.received.Read(p) }

func (c *worldConn) Write(p []byte) (int, error) {
	if c.isDead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// delayedReader makes the answers on a connection take a round trip.
type delayedReader struct {
	conn  *worldConn
	delay time.Duration
}

func (r delayedReader) Read(p []byte) (int, error) {
	for {
		n, err := r.conn.Conn.Read(p)
		if err != nil {
			return n, err
		}
		if !r.conn.isDead.Load() {
			time.Sleep(r.delay)
			return n, nil
		}
	}
}

// newWorker returns a session in this world, which runWorker starts.
func (w *world) newWorker(name string, c capability.Capability, isBusy bool) *Session {
	host := &fakeHost{}
	if isBusy {
		host.running = []uint64{1}
	}
	s := New(Config{Capability: c, Pool: "p", Name: name}, host, hclog.NewNullLogger(), nil)
	s.dialer.Connect = w.dial
	return s
}

func (w *world) runWorker(s *Session) {
	done := make(chan error)
	go func() { done <- s.Run(w.t.Context()) }()
	w.t.Cleanup(func() {
		testenv.Must(w.t, <-done)
		time.Sleep(time.Second) // Keep the fake clock running until the delayedReaders have finished.
	})
}

// awaitLink waits until a worker has a session, or until it has none.
func (w *world) awaitLink(s *Session, isWanted bool) *Link {
	w.t.Helper()
	for over := time.After(2 * time.Minute); ; {
		changed := s.LinkChanged()
		if link := s.Link(); (link != nil) == isWanted {
			return link
		}
		select {
		case <-changed:
		case <-over:
			w.t.Fatalf("waited in vain for worker %s to have a session: %v", s.cfg.Name, isWanted)
		}
	}
}

func (w *world) balancerCapability() capability.Capability {
	c, err := w.cluster.Capability(w.t).AtBalancer([]string{balancerAddr})
	testenv.Must(w.t, err)
	return c
}
