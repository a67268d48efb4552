package peers

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// Line holds measurements of the network link to a member.
type Line struct {
	// Heard is when bytes last arrived from the member. A member that is only receiving still sends
	// a few bytes; see the receipts of package grpcconn.
	Heard     time.Time
	RoundTrip time.Duration // the shortest TCP connect time so far; 0: never connected
}

// Line returns the measurements of the link to a member, given by its node id or address.
func (s *Set) Line(member string) Line {
	to, err := s.findTarget(member)
	if err != nil {
		return Line{}
	}
	s.mu.Lock()
	w := s.lines[to]
	s.mu.Unlock()
	if w == nil {
		return Line{}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.line
}

// lineWatcher keeps one Line up to date.
type lineWatcher struct {
	dial func(ctx context.Context, address string) (net.Conn, error)

	mu   sync.Mutex
	line Line
}

func (w *lineWatcher) dialAndMeasure(ctx context.Context, address string) (net.Conn, error) {
	begun := time.Now()
	conn, err := w.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	took := time.Since(begun)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.line.RoundTrip == 0 || took < w.line.RoundTrip {
		w.line.RoundTrip = took
	}
	return conn, nil
}

// watchedCredentials wraps the connection in a watchedConn during the TLS handshake. It cannot be
// wrapped in the dialer: gRPC sets TCP_USER_TIMEOUT only on a bare TCP connection.
type watchedCredentials struct {
	credentials.TransportCredentials
	watcher *lineWatcher
}

func (c watchedCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return c.TransportCredentials.ClientHandshake(ctx, authority, watchedConn{raw, c.watcher})
}

func (c watchedCredentials) Clone() credentials.TransportCredentials {
	return watchedCredentials{c.TransportCredentials.Clone(), c.watcher}
}

// watchedConn is a connection that updates Line.Heard whenever it reads any bytes.
type watchedConn struct {
	net.Conn
	watcher *lineWatcher
}

func (c watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.watcher.mu.Lock()
		c.watcher.line.Heard = time.Now()
		c.watcher.mu.Unlock()
	}
	return n, err
}
