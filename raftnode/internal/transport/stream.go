package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Config is what a Stream needs from its node. All fields are required.
type Config struct {
	Self    identity.Peer
	Timings *Timings // sent to every peer
	Node    Host

	Listener    net.Listener // Mux.Raft
	Dial        func(ctx context.Context, network, address string) (net.Conn, error)
	DialTLS     func(protocol string) *tls.Config
	DialTimeout time.Duration
	RoundTrip   timelimit.RoundTrip

	Logger  hclog.Logger
	Audit   func(remote, what string)
	Refused *prometheus.CounterVec // counts refused connections by reason
}

// Host gives a Stream access to its node.
type Host interface {
	// ClusterID is empty until the node belongs to a cluster.
	ClusterID() identity.ClusterID
	IsRaftRunning() bool
	// AcceptClaim asks a node without data to join a cluster that is being created.
	AcceptClaim(identity.ClusterID) error
	// RecordInvitation tells a node without data that a cluster lists it as a member. The returned
	// error is sent to the caller as the reason for refusing its connection.
	RecordInvitation(identity.ClusterID) error
	// ProbeDisk returns once the node's disk has completed a write.
	ProbeDisk(context.Context) error
	LogProgress() LogProgress
	// FindMember returns the member with that id, with the address to dial.
	FindMember(identity.NodeID) (identity.Peer, error)
	RecordTimings(id identity.NodeID, name string, t *Timings)
	// WithCurrentAddress returns a member of Raft's configuration with the address to dial.
	WithCurrentAddress(stored identity.Peer) identity.Peer
	// HasMoved reports whether p's address is one that Raft's configuration does not have yet.
	HasMoved(p identity.Peer) bool
}

// Stream opens and accepts raft/1 connections. It refuses nodes of other clusters, and
// connections meant for another node.
//
// raft/1 is the protocol between nodes, on top of TLS. The caller first sends a preamble, which says who it
// is, whom it expects, and the connection's purpose. The other side agrees or refuses. Only a connection
// for Raft's messages stays open after that. For a claim, a disk probe or a test call, the answer is all
// that the caller wants.
type Stream struct {
	Callers *Callers

	config Config

	conns chan *trackedConn // accepted connections, for Raft to take
	life  context.Context   // when this context ends, all connections are closed
	end   context.CancelFunc

	bulkReads    atomic.Uint64 // grows while a large append or a snapshot arrives
	lastTimeouts sync.Map      // see pooledConn; by the id of the member
}

// NewStream returns a stream that accepts connections once Run is called.
func NewStream(config Config) *Stream {
	s := &Stream{Callers: newCallers(), config: config, conns: make(chan *trackedConn)}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Run accepts connections until the stream is closed.
func (s *Stream) Run() {
	defer context.AfterFunc(s.life, func() { s.config.Listener.Close() })()
	var greetings sync.WaitGroup
	defer greetings.Wait()
	for {
		conn, err := s.config.Listener.Accept()
		if err != nil {
			return
		}
		greetings.Go(func() {
			tracked := s.trackConn(conn)
			if !s.serveConn(tracked) {
				tracked.Close()
			}
		})
	}
}

// serveConn answers one connection and reports whether Raft has taken it over.
func (s *Stream) serveConn(conn *trackedConn) bool {
	// if this fails, the connection is dead and the read fails too
	_ = conn.SetDeadline(time.Now().Add(timelimit.Preamble.At(s.config.RoundTrip)))
	var p preamble
	if err := readFrame(conn, &p); err != nil {
		s.config.Logger.Debug("raft connection without a preamble", "remote", conn.RemoteAddr(), "error", err)
		return false
	}
	err := s.admitConn(p, conn)
	reply := preambleReply{Cluster: s.config.Node.ClusterID(), ID: s.config.Self.ID, Timings: s.config.Timings}
	if err != nil {
		reply.Refused = refusalText(err)
		s.config.Logger.Log(p.refusalLogLevel(), "raft connection refused",
			"remote", conn.RemoteAddr(), "node", p.Name, "node_id", p.ID, "error", err)
	} else {
		s.config.Node.RecordTimings(p.ID, p.Name, p.Timings)
	}
	if err == nil && p.isTestCall() {
		reply.Log = s.config.Node.LogProgress()
	}
	if writeFrame(conn, reply) != nil || err != nil {
		return false
	}
	if p.For != ForRaft || p.isTestCall() {
		return false
	}
	_ = conn.SetDeadline(time.Time{}) // a Raft connection may be idle indefinitely
	s.Callers.recordOpen(p.ID)
	conn.onClose = sync.OnceFunc(func() { s.Callers.recordClose(p.ID) })
	select {
	case s.conns <- conn:
		return true
	case <-s.life.Done():
		return false
	}
}

// admitConn does what a preamble asks for, and returns the reason if this node refuses it.
func (s *Stream) admitConn(p preamble, conn *trackedConn) error {
	if err := s.checkName(p, conn); err != nil {
		s.recordRefusal("name", conn, err)
		return err
	}
	own := s.config.Node.ClusterID()
	switch {
	case p.To != s.config.Self.ID:
		s.config.Refused.WithLabelValues("identity").Inc()
		return fmt.Errorf("this is node %s, not %s", s.config.Self.ID, p.To)
	case p.For == ForClaim: // the caller is creating a cluster, so there is no id to compare yet
		return s.config.Node.AcceptClaim(p.Cluster)
	case own == "": // this node has no cluster yet, but the caller's cluster lists it
		return s.config.Node.RecordInvitation(p.Cluster)
	case p.Cluster != own:
		err := fmt.Errorf("%w: this node belongs to cluster %s, the caller to %s", identity.ErrWrongCluster, own, p.Cluster)
		s.recordRefusal("cluster", conn, err)
		return err
	case p.For == ForProbe:
		return s.answerProbe(p)
	case p.For != ForRaft:
		return fmt.Errorf("unknown purpose %q: upgrade this node", p.For)
	case !s.config.Node.IsRaftRunning():
		return errors.New("this node is still starting")
	}
	return nil
}

func (s *Stream) recordRefusal(why string, conn net.Conn, err error) {
	s.config.Refused.WithLabelValues(why).Inc()
	s.config.Audit(conn.RemoteAddr().String(), "raft connection refused: "+err.Error())
}

// trackedConn is a connection that is closed when its Stream is. Without this, a stopping Raft
// would wait for answers on the connections that it opened, and leave open the connections that it
// accepted.
type trackedConn struct {
	net.Conn
	untrack func() bool
	onClose func() // may be nil
}

func (s *Stream) trackConn(conn net.Conn) *trackedConn {
	return &trackedConn{Conn: conn, untrack: context.AfterFunc(s.life, func() { conn.Close() })}
}

func (c *trackedConn) Close() error {
	c.untrack()
	if c.onClose != nil {
		c.onClose()
	}
	return c.Conn.Close()
}

// checkName compares the caller's name with the one in its certificate.
func (s *Stream) checkName(p preamble, conn *trackedConn) error {
	c, ok := conn.Conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok || len(c.ConnectionState().PeerCertificates) == 0 {
		return ErrNotANode
	}
	if name := mtls.NodeName(c.ConnectionState().PeerCertificates[0]); name != p.Name {
		return fmt.Errorf("the certificate is for node %q, but the caller's name is %q", name, p.Name)
	}
	return nil
}

// dialPeer dials a peer and returns once the peer has agreed to the request. It adds to the request
// who calls whom.
func (s *Stream) dialPeer(ctx context.Context, to identity.Peer, request preamble) (_ net.Conn, reply preambleReply, _ error) {
	request.ID = s.config.Self.ID
	request.Name = s.config.Self.Name
	request.Timings = s.config.Timings
	request.To = to.ID
	raw, err := s.config.Dial(ctx, "tcp", to.Address)
	if err != nil {
		return nil, reply, err
	}
	config := s.config.DialTLS(mtls.ProtoRaft)
	config.DynamicRecordSizingDisabled = request.isTestCall() // TLS would otherwise begin with small packets
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(to.Address)
	}
	conn := tls.Client(raw, config)
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err = conn.HandshakeContext(ctx)
	if err == nil && s.config.Node.HasMoved(to) {
		// Check the name only at a new address. At its stored address, a member may have a new
		// name.
		if name := mtls.NodeName(conn.ConnectionState().PeerCertificates[0]); name != to.Name {
			err = fmt.Errorf("node %s answers at %s, not %s", name, to.Address, to.Name)
		}
	}
	if err == nil {
		reply, err = exchangePreamble(conn, request, to)
		if err == nil {
			s.config.Node.RecordTimings(to.ID, to.Name, reply.Timings)
		}
	}
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		raw.Close()
		return nil, reply, err
	}
	return conn, reply, nil
}

// SendRequest dials a peer, waits until it agrees to the purpose, and closes the connection.
func (s *Stream) SendRequest(ctx context.Context, to identity.Peer, want Purpose, cluster identity.ClusterID) error {
	conn, _, err := s.dialPeer(ctx, to, preamble{For: want, Cluster: cluster})
	if err != nil {
		return err
	}
	return conn.Close()
}

var _ raft.StreamLayer = (*Stream)(nil)

// Dial opens a connection for Raft's messages.
func (s *Stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, err := identity.ParsePeer(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.life, min(timeout, s.config.DialTimeout))
	defer cancel()
	conn, _, err := s.dialPeer(ctx, s.config.Node.WithCurrentAddress(to), preamble{For: ForRaft, Cluster: s.config.Node.ClusterID()})
	if err != nil {
		return nil, err
	}
	return s.trackConn(&callConn{Conn: s.newPooledConn(conn, to.ID)}), nil
}

// Accept returns the next connection that carries Raft's messages.
func (s *Stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return &answerConn{Conn: c, stallTimeout: max(s.config.DialTimeout, minStallTimeout), bulkReads: &s.bulkReads}, nil
	case <-s.life.Done():
		return nil, net.ErrClosed
	}
}

// Close ends Run and all connections. It never fails, and may be called again.
func (s *Stream) Close() error {
	s.end()
	return nil
}

// Addr is this node's address in the Raft configuration.
func (s *Stream) Addr() net.Addr { return peerAddr(identity.RaftAddress(s.config.Self)) }

type peerAddr string

func (peerAddr) Network() string  { return "weir" }
func (a peerAddr) String() string { return string(a) }
