package raftnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// stream opens and accepts raft/1 connections. It refuses nodes of other clusters, and
// connections meant for another node.
type stream struct {
	self     Peer
	listener net.Listener
	dialTLS  func(protocol string) *tls.Config
	dial     DialFunc
	timeout  time.Duration
	log      hclog.Logger
	audit    func(remote, what string)
	metrics  *metrics
	profiles *profiles
	node     host

	addresses *addressBook

	conns chan *trackedConn // for Raft
	life  context.Context   // of every connection
	end   context.CancelFunc
}

// host gives the stream access to its node.
type host interface {
	currentClusterID() ClusterID
	raftRuns() bool
	acceptClaim(ClusterID) error
	recordInvitation(ClusterID) error
	probeDisk(context.Context) error
}

// preambleTimeout limits how long either side of a new connection may take to say who it is.
const preambleTimeout = 5 * time.Second

// run accepts connections until the stream is closed.
func (s *stream) run() {
	defer context.AfterFunc(s.life, func() { s.listener.Close() })()
	var greetings sync.WaitGroup
	defer greetings.Wait()
	for {
		conn, err := s.listener.Accept()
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
func (s *stream) serveConn(conn *trackedConn) bool {
	_ = conn.SetDeadline(time.Now().Add(preambleTimeout)) // a dead connection fails to read
	var p preamble
	if err := readFrame(conn, &p); err != nil {
		s.log.Debug("raft connection without a preamble", "remote", conn.RemoteAddr(), "error", err)
		return false
	}
	err := s.admitConn(p, conn)
	reply := preambleReply{Cluster: s.node.currentClusterID(), ID: s.self.ID, Timings: s.profiles.own}
	if err != nil {
		reply.Refused = refusalText(err)
		s.log.Log(p.refusalLogLevel(), "raft connection refused", "remote", conn.RemoteAddr(), "node", p.Name, "node_id", p.ID, "error", err)
	} else {
		s.profiles.recordTimings(p.ID, p.Name, p.Timings)
	}
	if writeFrame(conn, reply) != nil || err != nil || p.For != forRaft {
		return false
	}
	_ = conn.SetDeadline(time.Time{}) // Raft notices a dead connection itself
	select {
	case s.conns <- conn:
		return true
	case <-s.life.Done():
		return false
	}
}

func (s *stream) admitConn(p preamble, conn *trackedConn) error {
	if err := s.checkName(p, conn); err != nil {
		s.recordRefusal("name", conn, err)
		return err
	}
	own := s.node.currentClusterID()
	switch {
	case p.To != s.self.ID:
		s.metrics.refused.WithLabelValues("identity").Inc()
		return fmt.Errorf("this is node %s, not %s", s.self.ID, p.To)
	case p.For == forClaim:
		return s.node.acceptClaim(p.Cluster)
	case own == "":
		return s.node.recordInvitation(p.Cluster)
	case p.Cluster != own:
		err := fmt.Errorf("%w: this node belongs to cluster %s, the caller to %s", ErrWrongCluster, own, p.Cluster)
		s.recordRefusal("cluster", conn, err)
		return err
	case p.For == forProbe:
		return s.node.probeDisk(s.life)
	case p.For != forRaft:
		return fmt.Errorf("unknown purpose %q: upgrade this node", p.For)
	case !s.node.raftRuns():
		return errors.New("this node is still starting")
	}
	return nil
}

func (s *stream) recordRefusal(why string, conn net.Conn, err error) {
	s.metrics.refused.WithLabelValues(why).Inc()
	s.audit(conn.RemoteAddr().String(), "raft connection refused: "+err.Error())
}

// trackedConn is closed with the stream. Raft would wait for answers on the connections that it
// opened, and leave open those that it accepted.
type trackedConn struct {
	net.Conn
	untrack func() bool
}

func (s *stream) trackConn(conn net.Conn) *trackedConn {
	return &trackedConn{Conn: conn, untrack: context.AfterFunc(s.life, func() { conn.Close() })}
}

func (c *trackedConn) Close() error {
	c.untrack()
	return c.Conn.Close()
}

// checkName compares the caller's name with the one in its certificate.
func (s *stream) checkName(p preamble, conn *trackedConn) error {
	c, ok := conn.Conn.(interface{ ConnectionState() tls.ConnectionState })
	if !ok || len(c.ConnectionState().PeerCertificates) == 0 {
		return errNotANode
	}
	if name := mtls.NodeName(c.ConnectionState().PeerCertificates[0]); name != p.Name {
		return fmt.Errorf("the certificate is for node %q, but the caller's name is %q", name, p.Name)
	}
	return nil
}

// dialPeer dials a peer and returns once the peer has agreed to the purpose.
func (s *stream) dialPeer(ctx context.Context, to Peer, want purpose, cluster ClusterID) (net.Conn, error) {
	raw, err := s.dial(ctx, "tcp", to.Address)
	if err != nil {
		return nil, err
	}
	config := s.dialTLS(mtls.ProtoRaft)
	if config.ServerName == "" {
		config.ServerName, _, _ = net.SplitHostPort(to.Address)
	}
	conn := tls.Client(raw, config)
	stop := context.AfterFunc(ctx, func() { raw.Close() })
	err = conn.HandshakeContext(ctx)
	if err == nil && s.addresses.hasFound(to) { // at its stored address, a member may have a new name
		if name := mtls.NodeName(conn.ConnectionState().PeerCertificates[0]); name != to.Name {
			err = fmt.Errorf("node %s answers at %s, not %s", name, to.Address, to.Name)
		}
	}
	if err == nil {
		var reply preambleReply
		reply, err = exchangePreamble(conn, preamble{For: want, Cluster: cluster, ID: s.self.ID, Name: s.self.Name, To: to.ID, Timings: s.profiles.own}, to)
		if err == nil {
			s.profiles.recordTimings(to.ID, to.Name, reply.Timings)
		}
	}
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		raw.Close()
		return nil, err
	}
	return conn, nil
}

// sendRequest is for purposes that are done once the peer has agreed.
func (s *stream) sendRequest(ctx context.Context, to Peer, want purpose, cluster ClusterID) error {
	conn, err := s.dialPeer(ctx, to, want, cluster)
	if err != nil {
		return err
	}
	return conn.Close()
}

var _ raft.StreamLayer = (*stream)(nil)

// Dial opens a connection for Raft's messages.
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, err := identity.ParsePeer(address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(s.life, min(timeout, s.timeout))
	defer cancel()
	conn, err := s.dialPeer(ctx, s.addresses.withCurrentAddress(to), forRaft, s.node.currentClusterID())
	if err != nil {
		return nil, err
	}
	return s.trackConn(&callConn{Conn: conn}), nil
}

func (s *stream) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.life.Done():
		return nil, net.ErrClosed
	}
}

func (s *stream) Close() error {
	s.end()
	return nil
}

// Addr is this node's address in the Raft configuration.
func (s *stream) Addr() net.Addr { return peerAddr(identity.RaftAddress(s.self)) }

type peerAddr string

func (peerAddr) Network() string  { return "weir" }
func (a peerAddr) String() string { return string(a) }
