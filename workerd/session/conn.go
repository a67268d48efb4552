package session

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/internal/network/grpcconn"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
)

const (
	// dialTimeout is how long connecting to a node may take. The worker tries other addresses in
	// the meantime.
	dialTimeout = 5 * time.Second
	// ackTimeout is how long the other side may leave sent data unacknowledged
	// (TCP_USER_TIMEOUT) before the kernel closes the connection.
	ackTimeout = 20 * time.Second
	// maxMessage is the largest message from a node, in bytes: it may hold many grants with their
	// specs.
	maxMessage = 16 << 20
)

// conn is one TCP connection to a node, with its gRPC channel. It never reconnects: the
// session decides when and where to dial next, and needs the exact error.
type conn struct {
	*grpc.ClientConn
	raw     *tls.Conn
	pins    []mtls.Pin // the CA pins that the node's certificate was verified against
	dialed  time.Time  // when the dial began
	expires time.Time  // the earliest expiry time in the node's certificate chain

	missedHello bool // the node has left a hello on this connection unanswered
}

// dialError means that a node could not be reached.
type dialError struct {
	addr string
	err  error
}

func (e *dialError) Error() string { return fmt.Sprintf("connect to %s: %v", e.addr, e.err) }
func (e *dialError) Unwrap() error { return e.err }

func newDialer(proxy *url.URL) dial.Dialer {
	return dial.Dialer{Proxy: proxy, Socket: net.Dialer{
		KeepAliveConfig: net.KeepAliveConfig{Enable: true, Idle: ackTimeout / 2, Interval: ackTimeout / 4, Count: 2},
		Control:         setUserTimeout,
	}}
}

// dialNode connects to addr and verifies that it is a node of the cluster with the given CA pins.
// protocols are extra ALPN protocols to offer in the TLS handshake.
func dialNode(
	ctx context.Context,
	d dial.Dialer,
	addr string,
	pins []mtls.Pin,
	agent string,
	timeout time.Duration,
	protocols ...string,
) (*conn, error) {
	dialed := time.Now()
	timeout += d.ExtraTime()
	raw, err := dialTLS(ctx, d, addr, pins, timeout, protocols)
	if _, lookup := errors.AsType[*net.DNSError](err); isTimeout(err) && !lookup {
		return nil, &dialError{addr: addr, err: fmt.Errorf("no connection within %v", timeout)}
	}
	if err != nil {
		return nil, &dialError{addr: addr, err: mtls.Classify(err)}
	}
	var used atomic.Bool
	channel, err := grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(establishedTLS{}),
		grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
			if used.Swap(true) {
				return nil, errors.New("the connection was lost")
			}
			return raw, nil
		}),
		grpc.WithUserAgent(agent),
		grpc.WithStaticStreamWindowSize(client.StreamWindow), grpc.WithStaticConnWindowSize(client.ConnWindow),
		grpc.WithReadBufferSize(0), // gRPC needs no read buffer, because the TLS connection has its own.
		grpc.WithIdleTimeout(0),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxMessage)),
	)
	if err != nil {
		return nil, &dialError{addr: addr, err: errors.Join(err, raw.Close())}
	}
	channel.Connect()
	first := slices.MinFunc(raw.ConnectionState().PeerCertificates, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
	return &conn{ClientConn: channel, raw: raw, pins: pins, dialed: dialed, expires: first.NotAfter}, nil
}

// isUsable reports whether the connection is still open and still trusted: the CA pins have not
// changed since its handshake, and the node's certificate has not expired.
func (c *conn) isUsable(pins []mtls.Pin) bool {
	state := c.GetState()
	isOpen := state == connectivity.Ready || state == connectivity.Connecting
	return isOpen && slices.Equal(c.pins, pins) && time.Now().Before(c.expires)
}

func dialTLS(
	ctx context.Context,
	d dial.Dialer,
	addr string,
	pins []mtls.Pin,
	timeout time.Duration,
	protocols []string,
) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tcp, err := d.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	config := mtls.PinnedConfig(pins, addr, mtls.ProtoGRPC)
	config.NextProtos = slices.Concat(config.NextProtos, []string{mtls.ProtoWorker}, protocols)
	conn := tls.Client(grpcconn.CoalesceBelow(tcp), config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = tcp.Close() // the handshake error is the one to report
		return nil, err
	}
	return conn, nil
}

func isTimeout(err error) bool {
	timeout, isNetError := errors.AsType[net.Error](err)
	return errors.Is(err, context.DeadlineExceeded) || (isNetError && timeout.Timeout())
}

// Close closes the connection at once. It skips TLS close_notify, which takes seconds if the peer is
// dead, and ignores errors, since nothing can be done about them.
func (c *conn) Close() {
	_ = c.raw.NetConn().Close()
	_ = c.ClientConn.Close()
}

// establishedTLS provides gRPC credentials for a connection that has completed its TLS handshake.
type establishedTLS struct{}

func (establishedTLS) ClientHandshake(_ context.Context, _ string, raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, ok := raw.(*tls.Conn)
	if !ok || !conn.ConnectionState().HandshakeComplete {
		return nil, nil, errors.New("use connection: it is not an established TLS connection")
	}
	return conn.NetConn().(*grpcconn.CoalescingConn).Above(conn), credentials.TLSInfo{
		State:          conn.ConnectionState(),
		CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
	}, nil
}

func (establishedTLS) ServerHandshake(net.Conn) (net.Conn, credentials.AuthInfo, error) {
	return nil, nil, errors.New("accept connection: these credentials only dial")
}

func (establishedTLS) Info() credentials.ProtocolInfo {
	return credentials.ProtocolInfo{SecurityProtocol: "tls"}
}

func (e establishedTLS) Clone() credentials.TransportCredentials { return e }

func (establishedTLS) OverrideServerName(string) error { return nil }

// connSet holds the open connections to nodes, by address.
type connSet map[string]*conn

// close closes the connection to addr, if there is one.
func (set connSet) close(addr string) {
	if c, ok := set[addr]; ok {
		delete(set, addr)
		c.Close()
	}
}

// closeUnusable closes the connections that have broken, or that were made with other pins.
func (set connSet) closeUnusable(pins []mtls.Pin) {
	for addr, c := range set {
		if !c.isUsable(pins) {
			set.close(addr)
		}
	}
}

func (set connSet) closeAll() {
	for addr := range set {
		set.close(addr)
	}
}
