package raftnode

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// adjustPreVoteRequest keeps Raft from refusing a pre-vote for a wrong reason.
func (n *Node) adjustPreVoteRequest(r *raft.Raft, request *raft.RequestPreVoteRequest) {
	request.ID = idOfKnownVoter(r, request.ID)
	if leader := n.findStaleLeader(r); leader != "" {
		request.Addr = []byte(leader) // a pre-vote is not recorded, and Raft objects only to other addresses
	}
}

// adjustVoteRequest keeps Raft from refusing a vote for a wrong reason.
func (n *Node) adjustVoteRequest(r *raft.Raft, request *raft.RequestVoteRequest) {
	request.ID = idOfKnownVoter(r, request.ID)
	if n.findStaleLeader(r) != "" {
		request.LeadershipTransfer = true // makes Raft consider the request although it knows a leader
	}
}

// findStaleLeader returns the address of a leader that Raft still names although this node has
// given up on that leader, or "".
//
// In hashicorp/raft, a candidate that began with TimeoutNow stays one when it hears the term's leader,
// and only a follower ever forgets a leader. If that leader dies, the candidate refuses every vote,
// "since we have a leader". Its own log is behind, so nobody may ever win.
func (n *Node) findStaleLeader(r *raft.Raft) raft.ServerAddress {
	if r.State() != raft.Candidate && !n.isLeaderDead(r) {
		return ""
	}
	leader, _ := r.LeaderWithID()
	return leader
}

// idOfKnownVoter returns the candidate's id if this node knows it as a voter, and otherwise the id
// of any voter.
//
// hashicorp/raft refuses a candidate whose promotion this node has missed. If only that candidate
// has the whole log, nobody can win an election. The Raft algorithm needs no such check: a
// candidate that was really demoted or removed lacks the entry for that change, and loses because
// its log is behind. The library uses the id for this check alone, and records the vote under the
// candidate's address.
func idOfKnownVoter(r *raft.Raft, candidate []byte) []byte {
	servers := configuredServers(r)
	isVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	first := slices.IndexFunc(servers, isVoter)
	if first < 0 || hasVote(r, NodeID(candidate)) {
		return candidate
	}
	return []byte(servers[first].ID)
}

// isHeldBack reports whether a member has no vote, and the last change of the members may not be
// committed yet. Such a member is not needed for the commit, and must get nothing before it.
//
// If only a demoted member got the change and the leader died, that member would have the longest log.
// It would refuse the votes that the others need, and would not stand itself. And if the addition of
// a new node were lost, a restart would leave it with data, believing that it was removed.
func (n *Node) isHeldBack(id NodeID) bool {
	r := n.raft.Load()
	change := n.lastChange.Load()
	last := r.LastIndex()
	if r.CommitIndex() >= min(change.index, last) { // that entry may have been replaced
		return false
	}
	if change.term == r.CurrentTerm() && change.index <= last {
		return !listsVoter(change.servers, id) // Raft wakes replication before it publishes this configuration
	}
	return !hasVote(r, id)
}

// configChange is a log entry that changes the members. After a start, only an upper limit of its index is known.
type configChange struct {
	index, term uint64
	servers     []raft.Server
}

// hasVote reports whether a node is a voter in the latest configuration.
func hasVote(r *raft.Raft, id NodeID) bool { return listsVoter(configuredServers(r), id) }

func listsVoter(servers []raft.Server, id NodeID) bool {
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) && s.Suffrage == raft.Voter })
}

// maxElectionTimeout limits lengthenElections, so that a candidate still tries again soon after a
// partition has ended.
const maxElectionTimeout = 5 * time.Second

// lengthenElections doubles the time for this node's next election, once for each term in which it
// asks for votes. A node asks only after a majority has agreed in a pre-vote, so a node that is cut
// off keeps its timeout.
//
// The candidate's timer runs while it and the voters make three writes each. With slow disks, no
// election would ever end in time.
func (n *Node) lengthenElections(term uint64) {
	r := n.raft.Load()
	if r == nil || n.lastCampaign.Swap(term) == term {
		return
	}
	n.setElectionTimeout(min(2*r.ReloadableConfig().ElectionTimeout, maxElectionTimeout))
}

// setElectionTimeout sets the time for the next election, but not below the profile's.
func (n *Node) setElectionTimeout(timeout time.Duration) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	r := n.raft.Load()
	config := r.ReloadableConfig()
	config.ElectionTimeout = max(timeout, n.config.Profile.Election)
	if err := r.ReloadConfig(config); err != nil {
		n.log.Error("cannot change the election timeout", "timeout", timeout, "error", err)
	}
}
