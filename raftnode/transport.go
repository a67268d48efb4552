package raftnode

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"
	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// Mux serves gRPC and Raft on one TLS port: the protocol that the client names in the handshake
// (ALPN) decides. Its methods GRPC and Raft return the two listeners, and Run serves them.
type Mux = transport.Mux

// NewMux takes over a TCP listener. The configuration must offer both protocols and verify a
// client's certificate if there is one. audit is called for refused connections.
func NewMux(tcp net.Listener, config *tls.Config, log hclog.Logger, audit func(remote, what string)) *Mux {
	return transport.NewMux(tcp, config, log, audit)
}

// ServerCredentials are for a gRPC server behind a Mux, which has already made the handshake.
// Handlers find the client's certificate, if any, in the peer's credentials.TLSInfo.
func ServerCredentials() credentials.TransportCredentials { return transport.ServerCredentials() }

// NewAdmission returns a rate limiter for handshakes, or for other work of about a millisecond. Its
// rate leaves most of each CPU free for heartbeats and commits.
func NewAdmission() *rate.Limiter { return transport.NewAdmission() }

func (n *Node) newStream() *transport.Stream {
	c := &n.config
	return transport.NewStream(transport.Config{
		Self: n.self, Timings: (*transport.Timings)(n.profiles.own), Node: streamHost{n},
		Listener: c.Raft, Dial: c.Dial, DialTLS: c.DialTLS, DialTimeout: c.Profile.RPC, RoundTrip: n.roundTrip,
		Logger: n.log.Named("stream"), Audit: c.Audit, Refused: n.metrics.refused,
	})
}

func (n *Node) newWire() *transport.Wire {
	return &transport.Wire{
		NetworkTransport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: n.stream, Logger: newRaftLogger(n.log.Named("transport")), MaxPool: transport.MaxPool, Timeout: n.config.Profile.RPC,
			// Pipelining stops replication permanently after an error in a follower's
			// store, while its heartbeats look healthy.
			MaxRPCsInFlight:         1,
			MsgpackUseNewTimeFormat: true,
		}),
		Calls: make(chan raft.RPC), Heartbeats: make(chan *raft.AppendEntriesRequest, 1), Term: n.currentTerm,
		OnAnswer: n.contacts.recordAnswer, OnHeartbeat: n.catchUp.recordHeartbeat, ShouldSkipElection: n.shouldSkipElection,
		IsHeldBack: n.isHeldBack, WantsOtherLeader: n.wantsOtherLeader, OnObjection: n.weighObjection,
		OnVoteRequest: n.lengthenElections, YieldsPreVote: n.yieldsPreVote,
	}
}

// shouldSkipElection reports whether this node should not stand for election although it is a candidate.
//
// A candidate that began with TimeoutNow takes entries, and so may lose its vote. And a leader that has stepped down
// because of its disk is the first to notice that there is no leader, so it would keep winning. If
// their early election fails, the other nodes need up to three election timeouts to start one. The same holds
// for a leader that has stepped down because it could not serve.
func (n *Node) shouldSkipElection() bool {
	r := n.raft.Load()
	if r == nil || !hasVote(r, n.self.ID) {
		return true
	}
	return time.Since(n.store.LastGiveUp()) < 6*n.config.Profile.Election || n.hasJustGivenWay() || n.defersToSoundNodes(r)
}

// streamHost implements transport.Host without adding its methods to Node's API.
type streamHost struct{ n *Node }

func (h streamHost) ClusterID() ClusterID                { return h.n.currentClusterID() }
func (h streamHost) IsRaftRunning() bool                 { return h.n.raft.Load() != nil }
func (h streamHost) AcceptClaim(c ClusterID) error       { return h.n.acceptClaim(c) }
func (h streamHost) RecordInvitation(c ClusterID) error  { return h.n.recordInvitation(c) }
func (h streamHost) ProbeDisk(ctx context.Context) error { return h.n.store.ProbeDisk(ctx) }
func (h streamHost) WithCurrentAddress(p Peer) Peer      { return h.n.addresses.withCurrentAddress(p) }
func (h streamHost) HasMoved(p Peer) bool                { return h.n.addresses.hasFound(p) }

func (h streamHost) RecordTimings(id NodeID, name string, t *transport.Timings) {
	h.n.profiles.recordTimings(id, name, (*timings)(t))
}

func (h streamHost) LogProgress() transport.LogProgress {
	r := h.n.raft.Load()
	if r == nil {
		return transport.LogProgress{}
	}
	return transport.LogProgress{Commit: r.CommitIndex(), Last: r.LastIndex()}
}

func (h streamHost) FindMember(id NodeID) (Peer, error) {
	m, err := h.n.findMember(string(id))
	return m.Peer, err
}
