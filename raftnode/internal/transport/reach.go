package transport

import (
	"context"
	"fmt"
	"strings"

	"github.com/weirbuild/weir/internal/protocol/timelimit"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// A probe shows that a node can be called: it opens a new connection, and sends a packet of the
// largest size that the link claims to carry.

// padding fills a jumbo frame.
var padding = strings.Repeat(".", 9000)

// LogProgress says how much of a node's log is committed. It is zero for an old release.
type LogProgress struct {
	Commit uint64 `json:"commit"`
	Last   uint64 `json:"last"`
}

func (p preamble) isTestCall() bool { return p.Padding != "" }

// TestCall makes a probe of a member.
func (s *Stream) TestCall(ctx context.Context, to identity.Peer) (LogProgress, error) {
	conn, reply, err := s.dialPeer(ctx, to, preamble{For: ForRaft, Cluster: s.config.Node.ClusterID(), Padding: padding})
	if err != nil {
		return LogProgress{}, err
	}
	_ = conn.Close() // the answer has arrived
	return reply.Log, nil
}

// AskToCall returns nil if a voter's disk works, and that voter's probe of a candidate succeeds.
// An old release checks only its disk.
func (s *Stream) AskToCall(ctx context.Context, voter identity.Peer, candidate identity.NodeID) error {
	conn, _, err := s.dialPeer(ctx, voter, preamble{For: ForProbe, Cluster: s.config.Node.ClusterID(), Padding: padding, Call: candidate})
	if err != nil {
		return err
	}
	_ = conn.Close() // the answer has arrived
	return nil
}

func (s *Stream) answerProbe(p preamble) error {
	ctx, cancel := context.WithTimeout(s.life, timelimit.Preamble.At(s.config.RoundTrip))
	defer cancel()
	if err := s.config.Node.ProbeDisk(ctx); err != nil || p.Call == "" {
		return err
	}
	candidate, err := s.config.Node.FindMember(p.Call)
	if err != nil {
		return nil // this node lacks the candidate's address, but would vote for it
	}
	if _, err := s.TestCall(ctx, candidate); err != nil {
		return fmt.Errorf("it cannot call %s: %w", candidate.Name, err)
	}
	return nil
}
