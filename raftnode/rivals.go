package raftnode

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// rivals records the pre-votes of better candidates. Two nodes whose pre-votes cross both win them, and would
// then split the vote. That is the rule after a leader's death, and at a distance it is common after any timeout.
type rivals struct {
	mu          sync.Mutex
	lastSeen    time.Time
	yieldedTerm uint64
	yieldedAt   time.Time
}

// noteRival records a pre-vote request from a node with a newer log, or with the same log and a lower id.
func (n *Node) noteRival(r *raft.Raft, request *raft.RequestPreVoteRequest) {
	own := logEndOf(r)
	theirs := LogEnd{Term: request.LastLogTerm, Index: request.LastLogIndex}
	if theirs.After(own) || (theirs == own && NodeID(request.ID) < n.self.ID) {
		n.rivals.recordRequest()
	}
}

// yieldsPreVote reports whether Raft's own pre-vote must fail, so that a rival gets this node's vote.
func (n *Node) yieldsPreVote(term uint64, asked time.Time) bool {
	r := n.raft.Load()
	return r != nil && r.State() == raft.Candidate && n.rivals.yieldOnce(term, asked)
}

func (v *rivals) recordRequest() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lastSeen = time.Now()
}

func (v *rivals) isSeenSince(since time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.lastSeen.After(since)
}

// yieldOnce reports whether a rival's request has crossed the one that this node sent at the time asked.
// That counts for only one round of pre-votes in each term, because the rival may be unable to win.
func (v *rivals) yieldOnce(term uint64, asked time.Time) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.lastSeen.After(asked) {
		return false
	}
	if v.yieldedTerm < term {
		v.yieldedTerm = term
		v.yieldedAt = time.Now()
	}
	return asked.Before(v.yieldedAt)
}
