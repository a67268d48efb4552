package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/network/grpcconn"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/mtls"
)

const (
	handshakeTimeout = 5 * time.Second
	maxHandshakes    = 1024 // concurrent handshakes
	acceptTimeout    = 5 * time.Second
)

// Mux serves gRPC and Raft on one TLS port: the protocol that the client names in the handshake
// (ALPN) decides. A silent or hostile connection delays no other. A raft/1 connection needs a
// certificate with the node role, and a client that names neither protocol is refused. gRPC calls
// are authorized elsewhere.
type Mux struct {
	tcp    net.Listener
	config *tls.Config
	log    hclog.Logger
	audit  func(remote, what string)

	descriptors descriptorGuard
	grpc, raft  muxListener
	stop        sync.Once
	certified   sync.Map // open connections whose callers have certificates: *untrackingConn to *tls.Conn
}

// NewMux takes over a TCP listener. The configuration must offer both protocols and verify a
// client's certificate if there is one. audit is called for refused connections.
func NewMux(tcp net.Listener, config *tls.Config, log hclog.Logger, audit func(remote, what string)) *Mux {
	if audit == nil {
		audit = func(string, string) {}
	}
	m := &Mux{tcp: tcp, log: log, audit: audit, descriptors: descriptorGuard{measure: measureDescriptors}}
	m.config = m.descriptors.refuseWorkers(paceHandshakes(demandNodeForRaft(config), NewAdmission))
	for _, l := range []*muxListener{&m.grpc, &m.raft} {
		l.conns = make(chan net.Conn)
		l.done = make(chan struct{})
		l.addr = tcp.Addr()
	}
	return m
}

// GRPC returns the listener of h2 connections: give it to grpc.Server.Serve,
// with ServerCredentials.
func (m *Mux) GRPC() net.Listener { return &m.grpc }

// Raft returns the listener of raft/1 connections.
func (m *Mux) Raft() net.Listener { return &m.raft }

// Run accepts connections until ctx ends, then closes the listener and waits
// for the handshakes.
func (m *Mux) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, m.closeListeners)()
	defer m.closeListeners()
	var handshakes sync.WaitGroup
	defer handshakes.Wait()
	slots := make(chan struct{}, maxHandshakes)
	backoff := retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}
	for {
		conn, err := m.tcp.Accept()
		switch {
		case ctx.Err() != nil:
			if err == nil {
				conn.Close()
			}
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept connections on %s: %w", m.tcp.Addr(), err)
		case err != nil: // out of file descriptors, most likely
			m.log.Warn("cannot accept a connection", "error", err)
			time.Sleep(backoff.Next())
			continue
		}
		backoff.Reset()
		slots <- struct{}{}
		handshakes.Go(func() {
			conn, listener := m.handshakeAndRoute(ctx, conn)
			<-slots
			if listener != nil {
				listener.deliverConn(conn)
			}
		})
	}
}

func (m *Mux) closeListeners() {
	m.stop.Do(func() {
		m.tcp.Close()
		m.grpc.Close()
		m.raft.Close()
	})
}

// handshakeAndRoute returns the connection and the listener that gets it, or nil if it was refused.
func (m *Mux) handshakeAndRoute(ctx context.Context, raw net.Conn) (net.Conn, *muxListener) {
	noted := &untrackingConn{grpcconn.CoalesceBelow(raw), &m.certified}
	conn := tls.Server(noted, m.config)
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	err := conn.HandshakeContext(ctx)
	protocol := conn.ConnectionState().NegotiatedProtocol
	if err == nil && len(conn.ConnectionState().VerifiedChains) > 0 {
		m.certified.Store(noted, conn)
	} else if err == nil {
		err = m.descriptors.checkClient(raw)
	}
	switch {
	case err == nil && protocol == mtls.ProtoGRPC:
		return conn, &m.grpc
	case err == nil && protocol == mtls.ProtoRaft:
		return conn, &m.raft
	case err == nil:
		err = errors.New("the caller offers neither gRPC (h2) nor Raft (raft/1)")
	}
	conn.NetConn().Close()
	switch problem, ok := errors.AsType[*mtls.Error](mtls.Classify(err)); {
	case errors.Is(err, ErrNotANode):
		m.log.Debug("raft connection refused", "remote", raw.RemoteAddr(), "error", err)
		m.audit(raw.RemoteAddr().String(), err.Error())
	case ok && isCertRejection(problem.Problem):
		m.audit(raw.RemoteAddr().String(), distrusted)
	case ok && isAboutCertificates(problem.Problem):
		m.audit(raw.RemoteAddr().String(), mtls.Explain(problem))
	default:
		m.log.Debug("TLS handshake refused", "remote", raw.RemoteAddr(), "error", err)
	}
	return nil, nil
}

// Recheck closes every connection whose certificate the check function no longer accepts.
func (m *Mux) Recheck(check func(tls.ConnectionState) error) {
	for _, c := range m.certified.Range {
		conn := c.(*tls.Conn)
		if err := check(conn.ConnectionState()); err != nil {
			m.audit(conn.RemoteAddr().String(), mtls.Explain(err))
			conn.NetConn().Close()
		}
	}
}

// untrackingConn is a connection that removes itself from the set of open connections when it is
// closed.
type untrackingConn struct {
	*grpcconn.CoalescingConn
	open *sync.Map
}

func (c *untrackingConn) Close() error {
	c.open.Delete(c)
	return c.CoalescingConn.Close()
}

// distrusted is the audit message about a caller that refuses this node's certificate.
const distrusted = "the caller does not trust this node's certificate: " +
	"it has expired, or the caller's capability or ca.pem is for another cluster or a replaced CA; the caller's own error says which"

func isCertRejection(p mtls.Problem) bool {
	return p == mtls.RefusedCertificate || p == mtls.RefusedOtherCA
}

// isAboutCertificates reports whether a failure concerns the caller's or this node's certificate,
// rather than being the noise of an open port.
func isAboutCertificates(p mtls.Problem) bool {
	return p != mtls.NotTLS && p != mtls.RefusedProtocol
}

// ErrNotANode refuses a caller without a node certificate.
var ErrNotANode = errors.New("the Raft protocol needs a certificate of this cluster's CA with the node role: " +
	"make one with `weir tls cert create`")

// demandNodeForRaft makes the handshake fail, with an alert, for Raft callers without a node
// certificate.
func demandNodeForRaft(config *tls.Config) *tls.Config {
	config = config.Clone()
	inner := config.GetConfigForClient
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		c := config
		if inner != nil {
			own, err := inner(hello)
			if err != nil {
				return nil, err
			}
			if own != nil {
				c = own
			}
		}
		c = c.Clone()
		also := c.VerifyConnection
		c.VerifyConnection = func(state tls.ConnectionState) error {
			if state.NegotiatedProtocol == mtls.ProtoRaft && (len(state.VerifiedChains) == 0 || !mtls.IsNode(state.PeerCertificates[0])) {
				return ErrNotANode
			}
			if also != nil {
				return also(state)
			}
			return nil
		}
		return c, nil
	}
	return config
}

// muxListener is the listener of one of the two protocols.
type muxListener struct {
	conns chan net.Conn
	addr  net.Addr
	done  chan struct{}
	stop  sync.Once
}

// deliverConn passes the connection to Accept, or closes it if nobody accepts it in time.
func (l *muxListener) deliverConn(conn net.Conn) {
	timeout := time.NewTimer(acceptTimeout)
	defer timeout.Stop()
	select {
	case l.conns <- conn:
	case <-l.done:
		conn.Close()
	case <-timeout.C:
		conn.Close()
	}
}

func (l *muxListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *muxListener) Addr() net.Addr { return l.addr }

// Close ends this listener. The mux keeps the port.
func (l *muxListener) Close() error {
	l.stop.Do(func() { close(l.done) })
	return nil
}
