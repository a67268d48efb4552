package client

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/dial"
)

// Flow-control windows of all connections in the cluster, in bytes: how much one stream, or all
// streams together, may send before the other side has read it. gRPC's own windows start at 64 KiB
// and grow only while round trips are short. That would delay logs on a busy machine or between
// sites.
const (
	StreamWindow = 2 << 20
	ConnWindow   = 8 << 20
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

// recordHandshakeErrors wraps the TLS handshake.
func recordHandshakeErrors(inner credentials.TransportCredentials, l *lastError) credentials.TransportCredentials {
	return recordingCredentials{inner, l}
}

type recordingCredentials struct {
	credentials.TransportCredentials
	last *lastError
}

func (r recordingCredentials) ClientHandshake(ctx context.Context, authority string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := r.TransportCredentials.ClientHandshake(ctx, authority, raw)
	r.last.set(err)
	return conn, info, err
}

func (r recordingCredentials) Clone() credentials.TransportCredentials {
	return recordingCredentials{r.TransportCredentials.Clone(), r.last}
}
