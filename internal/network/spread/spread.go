// Package spread makes calls to one address over as many connections as they need.
//
// A server accepts a limited number of calls on a connection. gRPC makes further calls wait,
// without an error, until others end: a few thousand clients that follow their builds would block
// every other call. This package opens another connection before that happens.
package spread

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// PerConnection is how many calls share a connection. Servers of all releases accept more.
const PerConnection = 1000

// Conn is a grpc.ClientConnInterface for one address. Its state is that of its first connection.
type Conn struct {
	dial    func() (*grpc.ClientConn, error)
	closing sync.WaitGroup // tracks the closing of retired connections

	mu     sync.Mutex
	first  *grpc.ClientConn
	opened time.Time      // when Redial or DialBeside last opened a connection
	conns  []*countedConn // in the order in which they were opened; Close closes them
	closed bool
	unused bool // CloseIfUnused has closed it
}

// ErrClosedAsUnused is the error of a call that begins after CloseIfUnused. Such a call has sent nothing.
var ErrClosedAsUnused = status.Error(codes.Unavailable, "the connection was closed just before the call")

// countedConn is a connection and the number of its open calls.
type countedConn struct {
	*grpc.ClientConn
	calls   int
	retired bool // it gets no new calls, and is closed after its last one
}

var _ grpc.ClientConnInterface = (*Conn)(nil)

// New makes the first connection with dial. Like grpc.NewClient, it does not connect yet.
func New(dial func() (*grpc.ClientConn, error)) (*Conn, error) {
	first, err := dial()
	if err != nil {
		return nil, err
	}
	return &Conn{first: first, dial: dial, conns: []*countedConn{{ClientConn: first}}}, nil
}

// Invoke makes a unary call.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	l, err := c.acquireConn()
	if err != nil {
		return err
	}
	defer c.releaseConn(l)
	return l.Invoke(ctx, method, args, reply, opts...)
}

// NewStream opens a stream.
func (c *Conn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	l, err := c.acquireConn()
	if err != nil {
		return nil, err
	}
	release := sync.OnceFunc(func() { c.releaseConn(l) })
	s, err := l.NewStream(ctx, desc, method, append(opts[:len(opts):len(opts)], grpc.OnFinish(func(error) { release() }))...)
	if err != nil {
		release()
	}
	return s, err
}

// acquireConn returns a connection with room for another call, and opens one if necessary.
func (c *Conn) acquireConn() (*countedConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.conns {
		if l.calls < PerConnection && !l.retired {
			l.calls++
			return l, nil
		}
	}
	if c.unused {
		return nil, ErrClosedAsUnused
	}
	if c.closed {
		return nil, status.Error(codes.Canceled, "the connection was closed")
	}
	next, err := c.dial()
	if err != nil {
		return nil, err
	}
	l := &countedConn{ClientConn: next, calls: 1}
	c.conns = append(c.conns, l)
	return l, nil
}

func (c *Conn) releaseConn(l *countedConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l.calls--
	if l.retired {
		c.closeRetired()
	}
}

// redialInterval is the shortest time between two new connections by Redial or DialBeside.
const redialInterval = 300 * time.Millisecond

// Redial makes later calls use a new connection, which a load balancer may give to another server.
// Open calls continue. If many calls ask for it at once, only the first one counts.
func (c *Conn) Redial() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || time.Since(c.opened) < redialInterval {
		return
	}
	next, err := c.dial()
	if err != nil { // Cannot happen: New has dialed with the same arguments.
		return
	}
	c.replaceFirst(next)
}

// DialBeside is like Redial, but keeps the first connection until the new one is ready. It fails
// if the new connection has not become ready before ctx ended.
func (c *Conn) DialBeside(ctx context.Context) error {
	if !c.reserveRedial() {
		return errors.New("another connection has just been opened")
	}
	next, err := c.dial()
	if err != nil {
		return err
	}
	next.Connect()
	state := next.GetState()
	for state != connectivity.Ready && state != connectivity.TransientFailure && next.WaitForStateChange(ctx, state) {
		state = next.GetState()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if state != connectivity.Ready || c.closed {
		return errors.Join(errors.New("the new connection did not come up"), next.Close())
	}
	c.replaceFirst(next)
	return nil
}

// reserveRedial reports whether the last new connection is old enough for another.
func (c *Conn) reserveRedial() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed || time.Since(c.opened) < redialInterval {
		return false
	}
	c.opened = time.Now()
	return true
}

// replaceFirst gives all later calls to next. The caller holds mu.
func (c *Conn) replaceFirst(next *grpc.ClientConn) {
	for _, l := range c.conns {
		l.retired = true
	}
	c.first = next
	c.opened = time.Now()
	c.conns = append(c.conns, &countedConn{ClientConn: next})
	c.closeRetired()
}

// closeRetired closes the retired connections that have no calls. The caller holds mu.
func (c *Conn) closeRetired() {
	c.conns = slices.DeleteFunc(c.conns, func(l *countedConn) bool {
		isDone := l.retired && l.calls == 0
		if isDone {
			// Close in another goroutine. gRPC may be calling releaseConn right now, and Close
			// would wait for that call.
			c.closing.Go(func() { _ = l.Close() })
		}
		return isDone
	})
}

func (c *Conn) firstConn() *grpc.ClientConn {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.first
}

// Close closes all connections, which ends their calls.
func (c *Conn) Close() error {
	c.mu.Lock()
	conns := c.conns
	c.closed = true
	c.conns = nil
	c.mu.Unlock()
	var errs []error
	for _, l := range conns {
		errs = append(errs, l.Close())
	}
	c.closing.Wait()
	return errors.Join(errs...)
}

// CloseIfUnused closes all connections unless a call is open, and reports whether it has. The state
// does not show that: a connection whose server is stopping is idle while its last calls go on.
func (c *Conn) CloseIfUnused() bool {
	c.mu.Lock()
	if slices.ContainsFunc(c.conns, func(l *countedConn) bool { return l.calls > 0 }) {
		c.mu.Unlock()
		return false
	}
	c.unused = true
	c.closed = true
	for _, l := range c.conns {
		l.retired = true
	}
	c.closeRetired()
	c.mu.Unlock()
	c.closing.Wait()
	return true
}

// Connect starts connecting.
func (c *Conn) Connect() { c.firstConn().Connect() }

// GetState returns the state of the first connection.
func (c *Conn) GetState() connectivity.State { return c.firstConn().GetState() }

// WaitForStateChange waits until the state changes. It returns false if ctx ends first.
func (c *Conn) WaitForStateChange(ctx context.Context, from connectivity.State) bool {
	return c.firstConn().WaitForStateChange(ctx, from)
}

// ResetConnectBackoff makes the next attempt to connect start at once.
func (c *Conn) ResetConnectBackoff() { c.firstConn().ResetConnectBackoff() }
