package raftnode

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// deliverCalls passes the calls of other nodes to Raft until ctx ends. It examines and passes one call
// at a time, so that no other call changes the log in between.
//
// TCP can deliver a call long after its sender has given up on it, and has sent others.
func (n *Node) deliverCalls(ctx context.Context, r *raft.Raft) {
	deliver := func(call raft.RPC) {
		n.delivering.Lock()
		defer n.delivering.Unlock()
		call.RespChan <- n.answerCall(ctx, r, call)
	}
	var waiting sync.WaitGroup
	defer waiting.Wait()
	for {
		var call raft.RPC
		select {
		case call = <-n.wire.NetworkTransport.Consumer():
		case <-ctx.Done():
			return
		}
		switch request := call.Command.(type) {
		case *raft.InstallSnapshotRequest:
			waiting.Go(func() { // votes must not wait for this node's own snapshot
				n.snapshotting.Lock()
				defer n.snapshotting.Unlock()
				deliver(call)
			})
		case *raft.RequestPreVoteRequest:
			if !n.noteCompetingCandidate(r, request) {
				deliver(call)
				continue
			}
			waiting.Go(func() { // the leader's calls must not wait: they refute the evidence against it
				n.awaitEndOfGrace(ctx, r)
				deliver(call)
			})
		default:
			deliver(call)
		}
	}
}

// deliverHeartbeats shows Raft the heartbeats that the wire has already answered, until ctx ends.
func (n *Node) deliverHeartbeats(ctx context.Context) {
	for {
		select {
		case heartbeat := <-n.wire.Heartbeats:
			n.askRaft(ctx, raft.RPC{Command: heartbeat})
		case <-ctx.Done():
			return
		}
	}
}

func (n *Node) answerCall(ctx context.Context, r *raft.Raft, call raft.RPC) raft.RPCResponse {
	switch request := call.Command.(type) {
	case *raft.AppendEntriesRequest:
		limitCommitIndex(request)
		skipAppliedEntries(r, request)
		return n.addObjection(n.askRaft(ctx, call), request.Term)
	case *raft.InstallSnapshotRequest:
		return n.receiveSnapshot(ctx, r, request, call.Reader)
	case *raft.RequestPreVoteRequest:
		n.adjustPreVoteRequest(r, request)
	case *raft.RequestVoteRequest:
		n.adjustVoteRequest(r, request)
	case *raft.TimeoutNowRequest:
		if err := n.checkHandover(r, request); err != nil {
			return raft.RPCResponse{Response: &raft.TimeoutNowResponse{}, Error: err}
		}
	}
	return n.askRaft(ctx, call)
}

// addObjection puts this node's objection into the answer to an append, as the wire does for a heartbeat. A leader
// that can open no new connection may have only one left, and Raft may use that one for appends alone.
func (n *Node) addObjection(answer raft.RPCResponse, term uint64) raft.RPCResponse {
	if response, ok := answer.Response.(*raft.AppendEntriesResponse); ok && response.Success {
		response.NoRetryBackoff = n.wantsOtherLeader(term)
	}
	return answer
}

// askRaft passes a call to Raft's main loop, and returns the answer.
func (n *Node) askRaft(ctx context.Context, call raft.RPC) raft.RPCResponse {
	answer := make(chan raft.RPCResponse, 1)
	call.RespChan = answer
	select {
	case n.wire.Calls <- call:
	case <-ctx.Done():
		return raft.RPCResponse{Error: ErrClosed}
	}
	select {
	case response := <-answer:
		return response
	case <-ctx.Done():
		return raft.RPCResponse{Error: ErrClosed}
	}
}

// limitCommitIndex keeps an append from committing entries after its own last one.
//
// hashicorp/raft commits up to the end of the follower's log. The entries there may come from an
// earlier leader, and differ from those that were committed.
func limitCommitIndex(request *raft.AppendEntriesRequest) {
	request.LeaderCommitIndex = min(request.LeaderCommitIndex, request.PrevLogEntry+uint64(len(request.Entries)))
}

// skipAppliedEntries removes the part of an append that this node has already applied. That part is
// committed, and so needs no comparison.
//
// hashicorp/raft compares it with the log, where a snapshot may have replaced it. Raft would then
// refuse the append every time. If the log is empty, Raft would store the old entries again.
func skipAppliedEntries(r *raft.Raft, request *raft.AppendEntriesRequest) {
	applied := r.AppliedIndex()
	if request.PrevLogEntry > applied {
		return
	}
	request.PrevLogEntry = 0
	request.PrevLogTerm = 0
	request.Entries = slices.DeleteFunc(request.Entries, func(l *raft.Log) bool { return l.Index <= applied })
}

// receiveSnapshot installs a snapshot, unless this node already has all of its entries.
//
// hashicorp/raft installs any snapshot, and then deletes the whole log. After a late copy, the node
// would lack entries that it has acknowledged.
func (n *Node) receiveSnapshot(ctx context.Context, r *raft.Raft, request *raft.InstallSnapshotRequest, data io.Reader) raft.RPCResponse {
	if n.hasEntriesOf(ctx, r, request) {
		n.log.Info("ignoring a snapshot whose entries this node already has", "index", request.LastLogIndex)
		_, err := io.Copy(io.Discard, data)
		return raft.RPCResponse{Response: &raft.InstallSnapshotResponse{Term: request.Term, Success: true}, Error: err}
	}
	heartbeat := &raft.AppendEntriesRequest{RPCHeader: request.RPCHeader, Term: request.Term}
	return n.askRaft(ctx, raft.RPC{Command: request, Reader: io.MultiReader(candidacyEnder{n.wire, heartbeat}, data)})
}

// candidacyEnder is an empty reader that precedes a snapshot. Reading it shows Raft a heartbeat of the
// snapshot's sender, which makes a candidate a follower.
//
// In hashicorp/raft, a snapshot replaces a candidate's configuration, but not the number of votes that it
// needs. It could then win with two votes of five. Raft reads the snapshot in its main loop, so no new
// candidacy can begin between this heartbeat and the installation, however long the process pauses.
type candidacyEnder struct {
	wire      *transport.Wire
	heartbeat *raft.AppendEntriesRequest
}

func (e candidacyEnder) Read([]byte) (int, error) {
	e.wire.ShowHeartbeat(e.heartbeat)
	return 0, io.EOF
}

// hasEntriesOf reports whether this node has all entries of a snapshot. It has them if Raft accepts
// an empty append that follows the snapshot.
func (n *Node) hasEntriesOf(ctx context.Context, r *raft.Raft, snapshot *raft.InstallSnapshotRequest) bool {
	if r.LastIndex() < snapshot.LastLogIndex {
		return false
	}
	probe := &raft.AppendEntriesRequest{
		RPCHeader: snapshot.RPCHeader, Term: snapshot.Term, PrevLogEntry: snapshot.LastLogIndex, PrevLogTerm: snapshot.LastLogTerm,
	}
	skipAppliedEntries(r, probe)
	answer, ok := n.askRaft(ctx, raft.RPC{Command: probe}).Response.(*raft.AppendEntriesResponse)
	return ok && answer.Success
}

// checkHandover returns an error unless a request to start an election comes from this node's
// leader, and this node is a voter.
//
// The request has no term, and hashicorp/raft always obeys it. A late one would depose a later
// leader, or make a leader of a node that has lost its vote meanwhile.
func (n *Node) checkHandover(r *raft.Raft, request *raft.TimeoutNowRequest) error {
	if _, leader := r.LeaderWithID(); leader != raft.ServerID(request.ID) {
		return errors.New("it does not follow the node that hands over")
	}
	if !hasVote(r, n.self.ID) {
		return errors.New("it is not a voter")
	}
	return nil
}
