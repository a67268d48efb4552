package buildlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// The leader completes a log in four steps. markWhole records that all bytes are here. syncLoop makes them
// durable on this node. appendIfReplicated waits until a majority of the voters has them on disk.
// proposeCompletion then records the log and its holders in the state, and only after that is the worker told
// that the log is complete. A recopy, which gives a complete log new holders, takes the same steps.

// otherZoneTimeout is how long the completion of a log waits for a copy in another zone, if a
// majority already has the log. The wait is limited because that peer's disk may be full.
const otherZoneTimeout = 30 * time.Second

// markWhole records that this node has the whole log, and queues it for a sync. mu is held.
// The caller then calls queueForPeers, which tells the peers where the log ends.
func (t *term) markWhole(f *flow, fin *endMarker) {
	if f.stage != growing {
		return
	}
	f.stage = whole
	f.final = fin
	f.end = fin.bytes
	t.unsynced = append(t.unsynced, unsynced{f, fin})
	syncs.Wake(t.wakeSync)
}

// unsynced is a whole log that waits for a sync, with its end marker at that time. If the log starts
// over meanwhile, it needs another sync.
type unsynced struct {
	*flow
	was *endMarker
}

// isUnchanged reports whether the log has not started over since it was queued for the sync.
func (u unsynced) isUnchanged() bool { return u.stage == whole && u.final == u.was }

// syncLoop makes whole logs durable. All waiting logs share one sync.
func (t *term) syncLoop(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.wakeSync:
		}
		t.mu.Lock()
		batch := t.unsynced
		t.unsynced = nil
		t.mu.Unlock()
		if len(batch) == 0 {
			continue
		}
		if err := t.Disk.Sync(ctx); err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			t.syncFailed(batch, err)
			if err := retry.Sleep(ctx, time.Second); err != nil {
				return err
			}
			continue
		}
		t.proposeCompletion(t.markDurable(batch))
	}
}

// syncFailed asks the workers to resend the bytes that may be lost.
func (t *term) syncFailed(batch []unsynced, cause error) {
	t.Logger.Error("cannot sync logs; asking the workers to send them again", "logs", len(batch), "error", cause)
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range batch {
		if !f.isUnchanged() {
			continue
		}
		if f.recopyResult != nil {
			t.closeFlow(f.flow, cause)
			continue
		}
		t.restartFlow(f.flow, t.statLog(f.key).Size)
		if f.ship != nil {
			f.ship.queueAcks(&pb.LogAck{Lease: f.lease, Want: f.end, Resend: true})
		}
	}
}

func (t *term) markDurable(batch []unsynced) (ready []*flow) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, f := range batch {
		if f.isUnchanged() {
			f.stage = durable
			ready = t.appendIfReplicated(f.flow, ready)
		}
	}
	return ready
}

// appendIfReplicated adds the flow to ready if a majority has all of it on disk. mu is held. The caller
// proposes what is ready after it has released mu.
func (t *term) appendIfReplicated(f *flow, ready []*flow) []*flow {
	if f.stage != durable {
		return ready
	}
	var peers []raftnode.NodeID
	for i := range f.copies {
		if f.copies[i].state == replicaStored {
			peers = append(peers, f.copies[i].to.id)
		}
	}
	hasWaited := time.Since(f.final.at) > otherZoneTimeout
	if !t.isMajority(peers) || (t.lacksOtherZone(peers) && !hasWaited) {
		return ready
	}
	f.stage = proposed
	return append(ready, f)
}

// isMajority reports whether this node and some peers are a majority of the voters. mu is held.
func (t *term) isMajority(peers []raftnode.NodeID) bool {
	voters := 1
	for _, id := range peers {
		if t.layout.isVoter(id) {
			voters++
		}
	}
	return voters >= t.quorum
}

// lacksOtherZone reports whether a log needs a copy in another zone, and none of peers is in
// another zone. mu is held.
func (t *term) lacksOtherZone(peers []raftnode.NodeID) bool {
	return t.needsOtherZone && !slices.ContainsFunc(peers, func(id raftnode.NodeID) bool { return t.layout.zones.Apart(t.layout.self, id) })
}

// proposeCompletion records in the state which logs are complete and which nodes hold them. It
// proposes one command for each log, which is cheap because commands share Raft entries.
func (t *term) proposeCompletion(ready []*flow) {
	if len(ready) == 0 {
		return
	}
	commands := make([]*pb.Command, len(ready))
	t.mu.Lock()
	for i, f := range ready {
		commands[i] = t.completionCommand(f)
	}
	t.mu.Unlock()
	for i, f := range ready {
		t.Store.ProposeAsync(commands[i], func(_ fsm.Result, err error) { t.handleProposalResult(f, err) })
	}
}

// completionCommand returns the command for a log. mu is held.
func (t *term) completionCommand(f *flow) *pb.Command {
	holders := f.holderIDs(t.Self)
	slices.Sort(holders)
	if f.recopyResult != nil {
		return &pb.Command{Op: &pb.Command_MoveLog{MoveLog: &pb.MoveLog{
			Job: f.key.Job, Attempt: f.key.Attempt, Holders: holders,
		}}}
	}
	return &pb.Command{Op: &pb.Command_SealLog{SealLog: &pb.SealLog{
		Lease: f.lease, Holder: f.holder, Bytes: f.final.bytes, Sha256: f.final.digest[:], Holders: holders,
		Times: f.marks.Covering(0, f.final.bytes).Encode(), Loss: f.final.loss,
	}}}
}

// handleProposalResult handles the outcome of a proposal. It runs on the commit goroutine and must be quick.
func (t *term) handleProposalResult(f *flow, err error) {
	refusal, isRefusal := errors.AsType[*fsm.Refusal](err)
	if err != nil && !isRefusal {
		t.handleFailedProposal(f, err)
		return
	}
	t.mu.Lock()
	ship := f.ship
	t.closeFlow(f, err)
	t.mu.Unlock()
	switch {
	case err == nil:
		t.metrics.completed.Inc()
		t.metrics.completionLatency.Observe(time.Since(f.final.at).Seconds())
		if ship != nil {
			ship.queueAcks(&pb.LogAck{Lease: f.lease, Sealed: true})
		}
	case ship != nil:
		ship.refuseLog(f.lease, "%v", refusal)
	}
}

// handleFailedProposal handles a proposal that failed or has an unknown outcome. Repeating it is harmless.
// If this node no longer leads, the next leader starts over.
func (t *term) handleFailedProposal(f *flow, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.recopyResult != nil {
		t.closeFlow(f, err)
		return
	}
	if f.stage == proposed {
		f.stage = durable // updatePeers will propose it again
	}
}

// endMarkerOf returns the size and digest that the state has for a complete log.
func endMarkerOf(log *pb.LogInfo) (*endMarker, error) {
	fin := &endMarker{bytes: log.GetBytes(), at: time.Now()}
	if copy(fin.digest[:], log.GetSha256()) != len(store.Digest{}) {
		return nil, fmt.Errorf("invalid digest of %d bytes", len(log.GetSha256()))
	}
	return fin, nil
}
