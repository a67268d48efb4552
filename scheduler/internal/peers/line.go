package peers

import (
	"context"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc/credentials"
)

// Line is what the connections to a member have shown about the network in between.
type Line struct {
	Heard     time.Time     // when bytes last arrived; a member that is receiving sends some, see package receipts
	RoundTrip time.Duration // the shortest time that a TCP connection took; 0: none was made
}

// Line returns what is known about the line to a member, given by its node id or address.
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

// watchedCredentials wrap the connection only in the handshake: gRPC sets its timeout on the dialer's, if that is plain TCP.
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

// watchedConn notes its reads.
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
