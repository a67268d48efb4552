// Package dial opens the TCP connections to a cluster's nodes. A failing name server delays them
// little or not at all: names are resolved in the background, independently of a dial's deadline,
// and the process caches each name's last addresses. The TLS handshake shows whether a cached
// address still belongs to a node. The package never reads HTTPS_PROXY.
package dial

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"time"
)

// addressDelay is how long one address of a name may take before the next is tried as well.
const addressDelay = 150 * time.Millisecond

// Dialer opens connections. The zero value dials directly.
type Dialer struct {
	Proxy  *url.URL   // from ParseProxy; nil: none
	Socket net.Dialer // holds the socket options

	// Connect replaces the network, for tests on a fake clock.
	Connect func(ctx context.Context, address string) (net.Conn, error)
}

// Dial connects to a host:port. If ctx ends while the host is being resolved, the lookup continues
// for the next call.
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	if d.Connect != nil {
		return d.Connect(ctx, address)
	}
	if d.Proxy != nil {
		return d.dialThroughProxy(ctx, address)
	}
	return d.dialDirectly(ctx, address)
}

func (d Dialer) dialDirectly(ctx context.Context, address string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isName(host) {
		return d.Socket.DialContext(ctx, "tcp", address)
	}
	ips, err := LookUp(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return d.dialAny(ctx, ips, port)
}

// dialAny returns the first connection that comes up, or the error of the first address.
func (d Dialer) dialAny(ctx context.Context, ips []string, port string) (net.Conn, error) {
	conns, errs := make([]net.Conn, len(ips)), make([]error, len(ips))
	winner := Race(ctx, len(ips), addressDelay, func(ctx context.Context, i int) bool {
		conns[i], errs[i] = d.Socket.DialContext(ctx, "tcp", net.JoinHostPort(ips[i], port))
		return errs[i] == nil
	})
	if winner < 0 {
		return nil, cmp.Or(errs...)
	}
	for i, conn := range conns {
		if i != winner && conn != nil {
			_ = conn.Close() // the unused connection has sent nothing, so the error does not matter
		}
	}
	return conns[winner], nil
}
