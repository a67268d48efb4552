package raftnode

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// testNet is the network between the nodes of a test. Packets to and from a node that is cut off vanish, as
// behind a dead switch. Blocked calls continue when it heals.
type testNet struct {
	mu     sync.Mutex
	rate   int // bytes per second of each connection; 0: no limit
	broken map[string]bool
	// holdOpen, if set, receives the connections that are closed while their link is cut. They stay
	// open, so the other end does not notice the close.
	holdOpen func(net.Conn)
	change   chan struct{} // closed, and replaced, when broken changes
}

func newTestNet() *testNet {
	return &testNet{broken: map[string]bool{}, change: make(chan struct{})}
}

func (n *testNet) set(addr string, broken bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.broken[addr] = broken
	close(n.change)
	n.change = make(chan struct{})
}

func (n *testNet) cut(addr string)  { n.set(addr, true) }
func (n *testNet) heal(addr string) { n.set(addr, false) }

// limitRate limits each connection to rate bytes per second, like a link between sites. 0 means no
// limit.
func (n *testNet) limitRate(rate int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.rate = rate
}

// transferTime returns how long the link takes to carry that many bytes.
func (n *testNet) transferTime(bytes int) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rate == 0 {
		return 0
	}
	return time.Duration(bytes) * time.Second / time.Duration(n.rate)
}

// isBlocked reports whether packets between the addresses a and b are dropped. The channel is
// closed when that may have changed.
func (n *testNet) isBlocked(a, b string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.broken[a] || n.broken[b], n.change
}

// dialer returns the dial function for the node at the address from.
func (n *testNet) dialer(from string) DialFunc {
	return func(ctx context.Context, network, to string) (net.Conn, error) {
		for {
			blocked, change := n.isBlocked(from, to)
			if !blocked {
				break
			}
			select {
			case <-change:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		conn, err := (&net.Dialer{}).DialContext(ctx, network, to)
		if err != nil {
			return nil, err
		}
		return &testConn{Conn: conn, net: n, from: from, to: to, closed: make(chan struct{})}, nil
	}
}

// testConn is a connection that blocks while the link between its ends is cut.
type testConn struct {
	net.Conn
	net      *testNet
	from, to string
	stop     sync.Once
	closed   chan struct{}

	mu                          sync.Mutex
	readDeadline, writeDeadline time.Time
}

// awaitLink returns once the connection's link is not cut, or one of its two deadlines has passed.
func (c *testConn) awaitLink(until *time.Time) error {
	for {
		blocked, change := c.net.isBlocked(c.from, c.to)
		if !blocked {
			return nil
		}
		c.mu.Lock()
		deadline := *until
		c.mu.Unlock()
		var late <-chan time.Time
		if !deadline.IsZero() {
			late = time.After(time.Until(deadline))
		}
		select {
		case <-change:
		case <-late:
			return os.ErrDeadlineExceeded
		case <-c.closed:
			return net.ErrClosed
		}
	}
}

func (c *testConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if wait := c.awaitLink(&c.readDeadline); wait != nil {
		return 0, wait
	}
	return n, err
}

func (c *testConn) Write(p []byte) (int, error) {
	if err := c.awaitLink(&c.writeDeadline); err != nil {
		return 0, err
	}
	if delay := c.net.transferTime(len(p)); delay > 0 {
		<-time.After(delay)
	}
	return c.Conn.Write(p)
}

func (c *testConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *testConn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.readDeadline = t
	return c.Conn.SetReadDeadline(t)
}

// SetWriteDeadline also limits the last message of TLS, without which a connection over a cut link would never close.
func (c *testConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeDeadline = t
	return c.Conn.SetWriteDeadline(t)
}

func (c *testConn) Close() error {
	c.stop.Do(func() { close(c.closed) })
	if blocked, _ := c.net.isBlocked(c.from, c.to); blocked && c.net.holdOpen != nil {
		c.net.holdOpen(c.Conn)
		return c.Conn.SetDeadline(time.Now())
	}
	return c.Conn.Close()
}
