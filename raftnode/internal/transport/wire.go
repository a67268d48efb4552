package transport

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Wire is Raft's own transport, with hooks that tell the node about its traffic.
type Wire struct {
	*raft.NetworkTransport
	// Calls is the channel from which Raft reads the calls of other nodes. The node forwards the
	// calls to it from the NetworkTransport's Consumer. If Calls is nil, Raft reads directly from
	// that Consumer.
	Calls chan raft.RPC
	// OnAnswer is called when a member has answered an append or heartbeat. asked is when the
	// request was sent. match is the index up to which the member has the log, or 0 if that is
	// unknown.
	OnAnswer func(id identity.NodeID, term uint64, asked time.Time, match uint64)
	// OnHeartbeat is called for each heartbeat of a leader.
	OnHeartbeat func(term uint64)
	// ShouldSkipElection reports whether pre-votes must be dropped.
	ShouldSkipElection func() bool
}

// Consumer implements raft.Transport.
func (t *Wire) Consumer() <-chan raft.RPC {
	if t.Calls == nil {
		return t.NetworkTransport.Consumer()
	}
	return t.Calls
}

// AppendEntries implements raft.Transport.
func (t *Wire) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	truncateAppend(req)
	asked := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && resp.Term <= req.Term {
		match := uint64(0)
		if resp.Success {
			match = req.PrevLogEntry + uint64(len(req.Entries))
		}
		t.OnAnswer(identity.NodeID(id), req.Term, asked, match)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *Wire) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.ShouldSkipElection() {
		return errors.New("not sent: this node's disk has just failed, so another one should lead")
	}
	return t.NetworkTransport.RequestPreVote(id, to, req, resp)
}

// SetHeartbeatHandler implements raft.Transport.
func (t *Wire) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.NetworkTransport.SetHeartbeatHandler(func(call raft.RPC) {
		if m, ok := call.Command.(*raft.AppendEntriesRequest); ok {
			t.OnHeartbeat(m.Term)
		}
		handle(call)
	})
}
