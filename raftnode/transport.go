package raftnode

import (
	"time"

	"github.com/hashicorp/raft"
)

// transport is Raft's own transport over the stream. It records which members answer.
type transport struct {
	*raft.NetworkTransport
	contacts *contacts
	catchUp  *catchUp
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, to raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	shorten(req)
	asked := time.Now()
	err := t.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && resp.Term <= req.Term {
		match := uint64(0)
		if resp.Success {
			match = req.PrevLogEntry + uint64(len(req.Entries))
		}
		t.contacts.heard(NodeID(id), req.Term, asked, match)
	}
	return err
}
