// Package timelimit defines how long a node waits for other nodes. Each limit is an allowance for disk and
// CPU, plus a number of round trips. A node's profile says how long a round trip may be.
package timelimit

import "time"

// RoundTrip is the longest round trip between two nodes that a profile is meant for.
type RoundTrip time.Duration

// The round trips of the three profiles.
const (
	Local   = RoundTrip(3 * time.Millisecond)
	Default = RoundTrip(10 * time.Millisecond)
	WAN     = RoundTrip(400 * time.Millisecond)
)

// ForHeartbeat returns the round trip of the profile with about that heartbeat timeout. Programs that
// embed a node may define profiles of their own, so a profile's name says nothing.
func ForHeartbeat(timeout time.Duration) RoundTrip {
	switch {
	case timeout >= time.Second:
		return WAN
	case timeout >= 400*time.Millisecond:
		return Default
	}
	return Local
}

// Limit is a time limit that grows with the distance between nodes.
type Limit struct {
	work       time.Duration
	roundTrips time.Duration // a count
}

// At returns the limit for a round trip.
func (l Limit) At(r RoundTrip) time.Duration { return l.work + l.roundTrips*time.Duration(r) }

// The round trips that common steps take.
const (
	call     = 1        // on an open connection
	raftCall = 2 + call // after the handshakes of TCP and TLS
	grpcCall = 3 + call // after those and HTTP/2's
	// A commit or a confirmation of the leader may first wait for the append that is under way.
	quorum  = 2 * call
	catchUp = call + quorum + call // ask the leader, and get the last entry
	// The voters probe the successor, which gets the log and a request to stand, and then asks for votes.
	transfer = 2*raftCall + quorum + call + raftCall + call
)

// Limits of Raft and of its members.
var (
	Preamble     = Limit{5 * time.Second, raftCall}          // for a caller to say who it is, and for a probe on its behalf
	Query        = Limit{2 * time.Second, grpcCall + quorum} // a membership call on a new connection
	Claim        = Limit{2500 * time.Millisecond, raftCall}  // for all nodes to agree to a new cluster
	DiskProbe    = Limit{800 * time.Millisecond, raftCall}   // a disk that takes longer does not count as working
	Verify       = Limit{5 * time.Second, quorum}            // for a majority to confirm the leader
	Commit       = Limit{10 * time.Second, quorum}           // of a proposal, or of a change of the members
	Callable     = Limit{3 * time.Second, 2 * raftCall}      // for the voters to call a successor
	SuccessorLog = Limit{0, 2 * quorum}                      // for it to get the whole log, beyond an election timeout
	Succession   = Limit{0, 2*raftCall + call}               // for it to ask for votes, beyond two election timeouts
	Transfer     = Limit{5 * time.Second, transfer}          // of leadership, as a whole
)

// Limits of the service.
var (
	// MemberCall limits an operator's call that may poll the members, transfer leadership, and then commit twice.
	MemberCall  = Limit{4800 * time.Millisecond, 2*transfer + 2*quorum}
	StopCheck   = Limit{6 * time.Second, 2 * grpcCall}      // for the leader to say whether a node may stop
	FirstCommit = Limit{300 * time.Millisecond, 2 * quorum} // a worker waits for it at a node that was just elected
	Expiry      = Limit{2 * time.Second, 2 * quorum}        // to confirm the leader before leases expire
	CatchUp     = Limit{2500 * time.Millisecond, catchUp}   // one round in which a node gets all that is committed
	Refusal     = Limit{time.Second, 2 * catchUp}           // to catch up before a refusal, perhaps on a new connection
	Backup      = Limit{4 * time.Second, 2 * catchUp}       // to catch up before a backup
	Level       = Limit{3 * time.Second, call + quorum}     // for the cluster to raise its feature level
	Survey      = Limit{800 * time.Millisecond, call}       // for the members to say why there is no leader
	FirstClocks = Limit{500 * time.Millisecond, call}       // for the voters' clocks, which a new leader needs
	QuickStatus = Limit{1500 * time.Millisecond, call}      // of a member, while an operator waits
	Status      = Limit{2 * time.Second, call}              // of a member
	SlowStatus  = Limit{5 * time.Second, grpcCall}          // of a member that would otherwise count as unreachable
	Connect     = Limit{2 * time.Second, grpcCall - call}   // for a connection that is kept
	Ping        = Limit{3 * time.Second, call}              // on such a connection
)

// Limits of build logs and stored files.
var (
	LogStatus  = Limit{time.Second, call}             // which a member answers from memory
	LogList    = Limit{2 * time.Second, call}         // of the logs that a member lacks
	LogSearch  = Limit{2 * time.Second, 2 * call}     // for further copies; after it, only confirmed holders count
	LogPlace   = Limit{2 * time.Second, 2 * call}     // a reader waits while the leader fetches a log's bytes
	LogRead    = Limit{2 * time.Second, call}         // silence of a node that has a whole log; then the next is asked
	LogPull    = Limit{3 * time.Second, call}         // silence during a fetch
	LogReplica = Limit{3 * time.Second, call}         // silence of a peer; then another gets the copies
	FileQuery  = Limit{2500 * time.Millisecond, call} // to another node
	FileRecord = Limit{time.Second, call}             // for a record or lease to arrive; then the node catches up
	SmallFiles = Limit{time.Second, call}             // to store the pieces that came with a call; clients wait 2 s
	FileStall  = Limit{10 * time.Second, call}        // for the next part of a piece
)
