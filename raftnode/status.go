package raftnode

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/internal/protocol/statename"
)

// Status is a node's current state.
type Status struct {
	Self      Peer
	ClusterID ClusterID

	State       string // leader, follower, candidate; joining, waiting before Raft runs; shutdown
	Leads       bool   // the node is the leader, and has applied all entries of earlier terms
	Term        uint64
	Leader      Peer // empty: none is known
	LastIndex   uint64
	Applied     uint64 // last index handed to the machine, which may be some microseconds behind
	Commit      uint64
	LastContact time.Duration // time since the last contact with the leader; 0 on the leader; -1: never
	Voters      int
	Members     []Member

	Ready bool   // the node can serve reads and, through the leader, writes
	Why   string // why the node is not ready, and what to do

	Disk string // what is wrong with the node's disk now; empty: nothing

	Snapshot SnapshotInfo

	Warning string // a problem that needs attention soon, and what to do; empty: none
}

// Status describes the node. It never blocks.
func (n *Node) Status() Status {
	s := Status{Self: n.self, ClusterID: n.currentClusterID(), LastContact: -1}
	r := n.raft.Load()
	if r == nil {
		n.mu.Lock()
		s.State = statename.NodeWaiting
		s.Why = n.boot
		n.mu.Unlock()
		return s
	}
	s.State = strings.ToLower(r.State().String())
	s.Term = r.CurrentTerm()
	s.LastIndex = r.LastIndex()
	s.Applied = r.AppliedIndex()
	s.Commit = r.CommitIndex()
	s.Leads = n.term.Load() != nil
	s.Members = n.Members()
	s.Leader, _ = n.Leader()
	member := false
	for _, m := range s.Members {
		if m.Voter {
			s.Voters++
		}
		member = member || m.ID == n.self.ID
	}
	last := n.lastLeaderContact(r)
	switch {
	case r.State() == raft.Leader:
		s.LastContact = 0
	case !last.IsZero():
		s.LastContact = time.Since(last)
	}
	if r.State() == raft.Follower && !member {
		s.State = statename.NodeJoining
	}
	select {
	case <-n.stopping: // Raft's own state is not final: a call that is under way makes it a follower again
		s.State = statename.NodeShutdown
	default:
	}
	s.Disk = n.store.DiskProblems()
	s.Snapshot = n.replica.newest.currentInfo()
	s.Why = n.notReadyReason(s, member)
	s.Warning = n.profiles.mismatchWarning(s)
	s.Ready = s.Why == ""
	return s
}

// SetUnready makes the node report that it is not ready, for a reason outside Raft. An empty reason undoes that.
func (n *Node) SetUnready(why string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unready = why
}

// maxLag is how many committed entries a ready node may still have to apply.
const maxLag = 1000

// notMember is the message of a node that has data and is not in the Raft configuration that it
// knows.
const notMember = "this node is not a member of the cluster: it was removed, or has not heard yet that it was added; " +
	"to bring back a removed node, run 'weir server reset' and start it with --join"

// notReadyReason returns the first reason why this node is not ready, or "" if it is ready. member says
// whether the node is in the Raft configuration.
func (n *Node) notReadyReason(s Status, member bool) string {
	if s.Disk != "" {
		return s.Disk
	}
	if why := n.Unfit(); why != "" {
		return why
	}
	n.mu.Lock()
	boot := n.boot
	unready := n.unready
	n.mu.Unlock()
	switch {
	case unready != "":
		return unready
	case !member && boot != "":
		return boot
	case len(s.Members) == 0: // it is new, and a removed node would still list the others
		return "this node waits for a leader to send it the list of members"
	case !member:
		return notMember
	case boot != "" && !slices.ContainsFunc(s.Members, func(m Member) bool { return m.ID == s.Self.ID && m.Voter }):
		return "this node does not vote yet; do not stop another node until it does: " + boot
	case s.Leader.ID == "" && n.removed.Load():
		return notMember
	case s.Leader.ID == "":
		return fmt.Sprintf("no leader is known: a majority of the %d voters must be reachable", s.Voters)
	case s.State == statename.NodeLeader && !s.Leads:
		return "just elected: applying earlier entries"
	case s.Commit > s.Applied+maxLag:
		return fmt.Sprintf("catching up: %d committed entries still to apply", s.Commit-s.Applied)
	case s.State != statename.NodeLeader:
		trouble, _ := n.verdictOn(s.Term)
		return cmp.Or(trouble, n.catchUpReason(s.Applied))
	}
	return ""
}

// lastLeaderContact returns when this node last heard a leader, or the zero time. Neither source is enough
// alone: Raft sees no heartbeats while it waits for the disk, and a leader that cannot open a second
// connection may send only appends.
func (n *Node) lastLeaderContact(r *raft.Raft) time.Time {
	last := r.LastContact()
	if heard := n.catchUp.lastHeartbeat(); heard.After(last) {
		return heard
	}
	return last
}

// logEndOf returns the last entry of a running node, which may be in a snapshot. Raft exposes its term only as text.
func logEndOf(r *raft.Raft) LogEnd {
	stats := r.Stats()
	ofLog, _ := strconv.ParseUint(stats["last_log_term"], 10, 64) // 0: unknown
	ofSnapshot, _ := strconv.ParseUint(stats["last_snapshot_term"], 10, 64)
	return LogEnd{Term: max(ofLog, ofSnapshot), Index: r.LastIndex()}
}
