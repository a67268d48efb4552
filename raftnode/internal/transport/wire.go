package transport

import (
	"errors"
	"io"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Wire is Raft's own transport, with hooks that tell the node about its traffic.
type Wire struct {
	*raft.NetworkTransport
	// Calls is the channel from which Raft reads the calls of other nodes. The node forwards the
	// calls to it from the NetworkTransport's Consumer, and from Heartbeats.
	Calls chan raft.RPC
	// Heartbeats receives the leader's heartbeats after they were answered. It needs a buffer of
	// one. While that is full, further heartbeats are dropped.
	Heartbeats chan *raft.AppendEntriesRequest
	// Term returns the node's current term, and whether the node leads it.
	Term func() (term uint64, leads bool)
	// IsHeldBack reports whether entries and snapshots must not be sent to a member now.
	// That is so while a change of the members is not committed, for a member whose vote the commit does
	// not need.
	IsHeldBack func(id identity.NodeID) bool
	// OnAnswer is called when a member has answered an append or heartbeat. asked is when the
	// request was sent. match is the index up to which the member has the log, or 0 if that is
	// unknown.
	OnAnswer func(id identity.NodeID, term uint64, asked time.Time, match uint64)
	// OnHeartbeat is called for each heartbeat of a leader.
	OnHeartbeat func(term uint64)
	// WantsOtherLeader reports whether this node objects to the leader of a term. The answers to that
	// leader's heartbeats then say so, and the leader's wire calls OnObjection.
	WantsOtherLeader func(term uint64) bool
	OnObjection      func(id identity.NodeID, term uint64)
	// OnVoteRequest is called when this node asks a member for its vote in a term.
	OnVoteRequest func(term uint64)
	// ShouldSkipElection reports whether pre-votes must be dropped.
	ShouldSkipElection func() bool
	// YieldsPreVote reports whether a granted pre-vote must count as denied. asked is when the request was sent.
	// A competing candidate then gets this node's vote.
	YieldsPreVote func(term uint64, asked time.Time) bool

	handleHeartbeat func(raft.RPC) // Raft's own handler; see ShowHeartbeat
}

// Consumer implements raft.Transport.
func (w *Wire) Consumer() <-chan raft.RPC { return w.Calls }

// ErrNotLeading is the error of a call for a term that this node no longer leads.
var ErrNotLeading = errors.New("not sent: this node is no longer the leader")

func (w *Wire) isLeaderOf(term uint64) bool {
	current, leads := w.Term()
	return leads && current == term
}

// holdBackInterval is how often a call that is held back is checked again.
const holdBackInterval = 5 * time.Millisecond

// awaitRelease returns once a member is not held back, or this node no longer leads the term.
func (w *Wire) awaitRelease(id raft.ServerID, term uint64) {
	for w.isLeaderOf(term) && w.IsHeldBack(identity.NodeID(id)) {
		time.Sleep(holdBackInterval)
	}
}

// AppendEntries implements raft.Transport. It sends nothing for a term that this node no longer
// leads. Raft's replication runs beside the main loop, and notices that only later: meanwhile it
// would read the entries of the next leader from the log, and send them under the old term.
func (w *Wire) AppendEntries(
	id raft.ServerID,
	to raft.ServerAddress,
	req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	truncateAppend(req)
	if len(req.Entries) > 0 {
		w.awaitRelease(id, req.Term)
	}
	if !w.isLeaderOf(req.Term) {
		return ErrNotLeading
	}
	asked := time.Now()
	err := w.NetworkTransport.AppendEntries(id, to, req, resp)
	if err == nil && resp.Term <= req.Term {
		match := uint64(0)
		if resp.Success {
			match = req.PrevLogEntry + uint64(len(req.Entries))
		}
		w.OnAnswer(identity.NodeID(id), req.Term, asked, match)
		if resp.Success && resp.NoRetryBackoff { // this combination carries the follower's objection
			w.OnObjection(identity.NodeID(id), req.Term)
		}
	}
	return err
}

// InstallSnapshot implements raft.Transport. It breaks off when this node no longer leads, because
// the receiver cannot vote until the snapshot has ended.
func (w *Wire) InstallSnapshot(
	id raft.ServerID,
	to raft.ServerAddress,
	req *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse,
	data io.Reader,
) error {
	w.awaitRelease(id, req.Term)
	return w.NetworkTransport.InstallSnapshot(id, to, req, resp, leaderReader{wire: w, term: req.Term, data: data})
}

// leaderReader fails once the node no longer leads a term.
type leaderReader struct {
	wire *Wire
	term uint64
	data io.Reader
}

func (r leaderReader) Read(p []byte) (int, error) {
	if !r.wire.isLeaderOf(r.term) {
		return 0, ErrNotLeading
	}
	return r.data.Read(p)
}

// RequestPreVote implements raft.WithPreVote.
func (w *Wire) RequestPreVote(
	id raft.ServerID,
	to raft.ServerAddress,
	req *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse,
) error {
	if w.ShouldSkipElection() {
		return errors.New("not sent: this node has no vote or has just given way, so another one should lead")
	}
	asked := time.Now()
	err := skipStaleConns(func() error { return w.NetworkTransport.RequestPreVote(id, to, req, resp) })
	if err == nil && resp.Granted && w.YieldsPreVote(req.Term, asked) {
		resp.Granted = false
	}
	return err
}

// RequestVote implements raft.Transport.
func (w *Wire) RequestVote(id raft.ServerID, to raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	w.OnVoteRequest(req.Term)
	return skipStaleConns(func() error { return w.NetworkTransport.RequestVote(id, to, req, resp) })
}

// MaxPool is how many idle connections Raft keeps to each member.
const MaxPool = 4

// skipStaleConns repeats a call that has met a closed connection. Followers do not call each other, so
// their pools still hold the connections from before a member's restart.
func skipStaleConns(call func() error) error {
	err := call()
	for range MaxPool {
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			break
		}
		err = call()
	}
	return err
}

// SetHeartbeatHandler implements raft.Transport.
//
// Heartbeats need an answer while the main loop waits for the disk, or a slow disk would cause
// elections. Raft's handler does that, but it also stores terms, and can overwrite a newer term that
// the main loop is storing. So the wire answers heartbeats itself, and only the main loop acts on them.
func (w *Wire) SetHeartbeatHandler(handle func(raft.RPC)) {
	w.handleHeartbeat = handle
	w.NetworkTransport.SetHeartbeatHandler(w.answerHeartbeat)
}

// answerHeartbeat confirms a leader unless this node knows a newer term. The node cannot have voted
// in a term that it does not know yet.
//
// The answer is all that may still get through to a leader that cannot be called. So it carries this
// node's objection, in NoRetryBackoff. Raft itself sets and reads that field only without Success.
func (w *Wire) answerHeartbeat(call raft.RPC) {
	heartbeat := call.Command.(*raft.AppendEntriesRequest)
	term, _ := w.Term()
	isCurrent := heartbeat.Term >= term
	if isCurrent {
		w.OnHeartbeat(heartbeat.Term)
		select {
		case w.Heartbeats <- heartbeat:
		default:
		}
	}
	call.Respond(&raft.AppendEntriesResponse{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: max(term, heartbeat.Term), Success: isCurrent,
		NoRetryBackoff: isCurrent && w.WantsOtherLeader(heartbeat.Term),
	}, nil)
}

// StepDown makes a leader a follower, by a heartbeat of its own term that names no leader. Only the
// goroutine of Raft's main loop may call it. It returns once Raft has stored that term again.
func (w *Wire) StepDown() {
	term, _ := w.Term()
	w.ShowHeartbeat(&raft.AppendEntriesRequest{Term: term})
}

// ShowHeartbeat makes Raft act on a heartbeat at once. Only the goroutine of Raft's main loop may call it.
func (w *Wire) ShowHeartbeat(heartbeat *raft.AppendEntriesRequest) {
	w.handleHeartbeat(raft.RPC{Command: heartbeat, RespChan: make(chan raft.RPCResponse, 1)})
}
