package raftnode

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

// transport is Raft's own transport over the stream. It records which members answer.
type transport struct {
	*raft.NetworkTransport
	contacts           *contacts
	catchUp            *catchUp
	shouldSkipElection func() bool
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	truncateAppend(req)
	asked := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && resp.Term <= req.Term {
		match := uint64(0)
		if resp.Success {
			match = req.PrevLogEntry + uint64(len(req.Entries))
		}
		t.contacts.recordAnswer(NodeID(id), req.Term, asked, match)
	}
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (t *transport) RequestPreVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.shouldSkipElection() {
		return errors.New("not sent: this node's disk has just failed, so another one should lead")
	}
	return t.NetworkTransport.RequestPreVote(id, to, req, resp)
}

// shouldSkipElection reports whether this node has just stepped down because of its disk. It is the first to notice
// that there is no leader, so it would keep winning. The others need up to three timeouts to notice.
func (n *Node) standsBack() bool {
	at := n.logs.gaveUp.Load()
	return at != nil && time.Since(*at) < 6*n.config.Profile.Election
}
