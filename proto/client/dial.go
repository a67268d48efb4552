package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/dial"
	"github.com/weirbuild/weir/internal/receipts"
)

// Flow-control windows of all connections in the cluster, in bytes: how much one stream, or all
// streams together, may send before the other side has read it. gRPC's own windows start at 64 KiB
// and grow only while round trips are short. That would delay logs on a busy machine or between
// sites.
const (
	StreamWindow = 2 << 20
	ConnWindow   = 8 << 20
)

const (
	// connectTimeout is short, since a new try gets through sooner than the repeat of a lost packet.
	connectTimeout = 2 * time.Second
	// handshakeTimeout is for all that follows, which takes seconds beside a transfer on a slow line.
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

// dialAndRecord makes the TCP connection.
func (l *lastError) dialAndRecord(ctx context.Context, d dial.Dialer, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+d.ExtraTime())
	defer cancel()
	conn, err := d.Dial(ctx, addr)
	if err != nil {
		cause := err
		if op, ok := errors.AsType[*net.OpError](err); ok && d.Proxy == nil {
			cause = op.Err // the caller names the address too
		}
		l.set(cause)
	}
	return conn, err
}

// nodeCredentials wrap the TLS handshake. They record its errors, and prepare the connection for a slow line.
type nodeCredentials struct {
	credentials.TransportCredentials
	node *node
}

func (c nodeCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	begun := time.Now()
	conn, info, err := c.TransportCredentials.ClientHandshake(ctx, authority, watchedConn{raw, c.node.traffic})
	c.node.err.set(err)
	if err != nil {
		return nil, nil, err
	}
	c.node.line.recordRoundTrip(begun)
	c.node.handshakeTime.Store(int64(time.Since(begun)))
	return receipts.WrapClient(conn), info, nil
}

func (c nodeCredentials) Clone() credentials.TransportCredentials {
	return nodeCredentials{c.TransportCredentials.Clone(), c.node}
}
