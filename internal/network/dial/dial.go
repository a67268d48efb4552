// Package dial opens the TCP connections to a cluster's nodes. A failing name server delays them
// little or not at all: names are resolved in the background, independently of a dial's deadline,
// and the process caches each name's last addresses. The TLS handshake shows whether a cached
// address still belongs to a node. The package never reads HTTPS_PROXY.
package dial

import (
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
	dialIP := func(ctx context.Context, i int) (net.Conn, error) {
		return d.Socket.DialContext(ctx, "tcp", net.JoinHostPort(ips[i], port))
	}
	// An unused connection has sent nothing, so an error in closing it does not matter.
	return First(ctx, len(ips), addressDelay, dialIP, func(unused net.Conn) { _ = unused.Close() })
}
