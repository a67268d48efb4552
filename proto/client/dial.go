package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/network/grpcconn"
)

// Flow-control windows for the answers to calls, in bytes: how much one stream, or all streams
// together, may receive in one round trip. They are fixed, and small enough that an answer does not
// wait long behind a log on a slow link. Pieces of bundles have connections with larger windows.
const (
	StreamWindow = 2 << 20
	ConnWindow   = 8 << 20
)

const (
	// connectTimeout limits the TCP connect. It is short because a new attempt gets through sooner
	// than TCP retransmits a lost packet.
	connectTimeout = 2 * time.Second
	// handshakeTimeout limits the handshakes after the TCP connect. They can take seconds if a
	// transfer is filling a slow link.
	handshakeTimeout = 10 * time.Second
)

// lastError remembers why an address could not be reached, because gRPC reports it only inside a
// longer sentence.
type lastError struct {
	mu  sync.Mutex
	err error
}

func (l *lastError) set(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.err = err
}

func (l *lastError) get() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// dialAndRecord opens a TCP connection to addr, and records the error if that fails.
func (l *lastError) dialAndRecord(ctx context.Context, d dial.Dialer, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+d.ExtraTime())
	defer cancel()
	conn, err := d.Dial(ctx, addr)
	if err != nil {
		cause := err
		if op, ok := errors.AsType[*net.OpError](err); ok && d.Proxy == nil {
			cause = op.Err // drop the address, which the caller adds itself
		}
		l.set(cause)
	}
	return conn, err
}

// nodeCredentials wraps the TLS handshake with a node. It records the handshake's error and
// duration, and wraps the connection so that a slow link can be told from a dead link.
type nodeCredentials struct {
	credentials.TransportCredentials
	node *node
}

func (c nodeCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	begun := time.Now()
	if c.node.cutWith != nil {
		raw = newCutConn(c.node.cutWith, raw)
	}
	below := grpcconn.CoalesceBelow(watchedConn{raw, c.node.traffic})
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, below)
	c.node.err.set(err)
	if err != nil {
		return nil, nil, err
	}
	c.node.line.recordHandshake(begun)
	c.node.handshakeTime.Store(int64(time.Since(begun)))
	return grpcconn.ClientWithReceipts(below.Above(conn)), info, nil
}

func (c nodeCredentials) Clone() credentials.TransportCredentials {
	return nodeCredentials{c.TransportCredentials.Clone(), c.node}
}

// cutConn is a connection that closes when a context ends. gRPC itself says goodbye before it closes,
// and waits for seconds if a slow link is still full of an interrupted upload.
type cutConn struct {
	net.Conn
	stopWatching func() bool
}

func newCutConn(ctx context.Context, conn net.Conn) cutConn {
	return cutConn{conn, context.AfterFunc(ctx, func() { conn.Close() })}
}

func (c cutConn) Close() error {
	c.stopWatching()
	return c.Conn.Close()
}
