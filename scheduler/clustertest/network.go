//go:build linux

package clustertest

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// Outside is the name under which the Network knows all clients and workers.
const Outside = "outside"

// Network connects the parties: the nodes, by name, and Outside. A cut drops packets like a dead switch:
// connections stay open, nothing passes, and blocked calls continue when the cut heals.
type Network struct {
	mu      sync.Mutex
	cut     map[direction]bool
	changed chan struct{}     // closed, and replaced, with every change
	proxies map[string]*proxy // by the address that they listen on
}

type direction struct{ from, to string }

// NewNetwork returns a network without cuts.
func NewNetwork() *Network {
	return &Network{cut: map[direction]bool{}, changed: make(chan struct{}), proxies: map[string]*proxy{}}
}

// lookUp finds the proxy that listens on an address.
func (n *Network) lookUp(address string) (*proxy, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p, ok := n.proxies[address]
	return p, ok
}

// Cut drops the packets from one party to another. Packets in the opposite direction still pass.
func (n *Network) Cut(from, to string) { n.setCut(true, direction{from, to}) }

// Split stops packets between every party of a and every one of b.
func (n *Network) Split(a, b []string) { n.setCut(true, directionsBetween(a, b)...) }

// Join lets packets pass again between every party of a and every one of b.
func (n *Network) Join(a, b []string) { n.setCut(false, directionsBetween(a, b)...) }

// Heal lets everything pass again.
func (n *Network) Heal() {
	n.mu.Lock()
	defer n.mu.Unlock()
	clear(n.cut)
	n.notifyChange()
}

func directionsBetween(a, b []string) []direction {
	var all []direction
	for _, x := range a {
		for _, y := range b {
			all = append(all, direction{x, y}, direction{y, x})
		}
	}
	return all
}

func (n *Network) setCut(cut bool, all ...direction) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, d := range all {
		n.cut[d] = cut
	}
	n.notifyChange()
}

func (n *Network) notifyChange() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// isBlocked reports whether packets are dropped, and returns a channel that signals the next change.
func (n *Network) isBlocked(from, to string) (bool, <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.cut[direction{from, to}], n.changed
}

// awaitUnblocked returns when packets pass, or with the context's cause when that ends.
func (n *Network) awaitUnblocked(ctx context.Context, from, to string) error {
	for {
		blocked, changed := n.isBlocked(from, to)
		if !blocked {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// dial opens a connection of one party to another.
func (n *Network) dial(ctx context.Context, from, to, address string) (net.Conn, error) {
	for _, d := range directionsBetween([]string{from}, []string{to}) {
		if err := n.awaitUnblocked(ctx, d.from, d.to); err != nil {
			return nil, err
		}
	}
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: raw, net: n, from: from, to: to}
	c.ctx, c.close = context.WithCancelCause(context.Background())
	return c, nil
}

// conn is the dialling end of a connection that the network may cut.
type conn struct {
	net.Conn
	net      *Network
	from, to string
	ctx      context.Context
	close    context.CancelCauseFunc

	mu    sync.Mutex
	read  time.Time // read and write are the deadlines of the connection.
	write time.Time
}

// Read reads from the connection, but holds the data back while the incoming direction is cut.
func (c *conn) Read(p []byte) (int, error) {
	read, err := c.Conn.Read(p)
	if e := c.awaitOpenPath(c.to, c.from, &c.read); e != nil {
		return 0, e
	}
	return read, err
}

// Write waits while the outgoing direction is cut, and then writes.
func (c *conn) Write(p []byte) (int, error) {
	if err := c.awaitOpenPath(c.from, c.to, &c.write); err != nil {
		return 0, err
	}
	return c.Conn.Write(p)
}

func (c *conn) awaitOpenPath(from, to string, deadline *time.Time) error {
	c.mu.Lock()
	until := *deadline
	c.mu.Unlock()
	ctx := c.ctx
	if !until.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadlineCause(ctx, until, os.ErrDeadlineExceeded)
		defer cancel()
	}
	return c.net.awaitUnblocked(ctx, from, to)
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.mu.Lock()
	c.read = t
	c.mu.Unlock()
	return c.Conn.SetReadDeadline(t)
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	c.write = t
	c.mu.Unlock()
	return c.Conn.SetWriteDeadline(t)
}

func (c *conn) Close() error {
	c.close(net.ErrClosed)
	return c.Conn.Close()
}
