// Package spread makes calls to one address over as many connections as they need.
//
// A server accepts a limited number of calls on a connection. gRPC makes further calls wait,
// without an error, until others end: a few thousand clients that follow their builds would block
// every other call. This package opens another connection before that happens.
package spread

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
)

// PerConnection is how many calls share a connection. Servers of all releases accept more.
const PerConnection = 1000

// Conn is a grpc.ClientConnInterface for one address. Its state is that of its first connection.
type Conn struct {
	first *grpc.ClientConn
	dial  func() (*grpc.ClientConn, error)

	mu     sync.Mutex
	conns  []*countedConn // in the order in which they were opened; Close closes them
	closed bool
}

// countedConn is a connection and the number of its open calls.
type countedConn struct {
	*grpc.ClientConn
	calls int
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
		if l.calls < PerConnection {
			l.calls++
			return l, nil
		}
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
}

// Close closes all connections, which ends their calls.
func (c *Conn) Close() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	var errs []error
	for _, l := range c.conns {
		errs = append(errs, l.Close())
	}
	return errors.Join(errs...)
}

// Connect starts connecting.
func (c *Conn) Connect() { c.first.Connect() }

// GetState returns the state of the first connection.
func (c *Conn) GetState() connectivity.State { return c.first.GetState() }

// WaitForStateChange waits until the state changes. It returns false if ctx ends first.
func (c *Conn) WaitForStateChange(ctx context.Context, from connectivity.State) bool {
	return c.first.WaitForStateChange(ctx, from)
}

// ResetConnectBackoff makes the next attempt to connect start at once.
func (c *Conn) ResetConnectBackoff() { c.first.ResetConnectBackoff() }
