package buildlog

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// A worker that never saw a lease has no log to send for it, so the leader records an empty log.
// The leader does so only once the worker has reconnected and shown that it has no log.

// absence is evidence that a worker has no logs for the attempts that covers accepts, other than
// the logs that it has offered.
type absence struct {
	holder *pb.Holder
	covers func(*fsm.Attempt) bool
}

// absences queues the evidence for the next scan of completeUnseenLoop.
type absences struct {
	wake chan struct{}

	mu      sync.Mutex
	waiting []absence
}

func (abs *absences) add(a absence) {
	abs.mu.Lock()
	defer abs.mu.Unlock()
	abs.waiting = append(abs.waiting, a)
	syncs.Wake(abs.wake)
}

// takeByWorker empties the queue, and returns its entries by the worker's name.
func (abs *absences) takeByWorker() map[string][]absence {
	abs.mu.Lock()
	defer abs.mu.Unlock()
	all := map[string][]absence{}
	for _, a := range abs.waiting {
		all[a.holder.Worker] = append(all[a.holder.Worker], a)
	}
	abs.waiting = nil
	return all
}

// NoteArrival queues empty logs for the leases that a reconnected worker has not recorded and will
// not be granted again. It does not block.
func (s *Service) NoteArrival(w leader.Arrival) {
	s.absences.add(absence{w.Holder, func(a *fsm.Attempt) bool {
		return a.Lease > w.HighestLease && (endedBy(a, w.At) || slices.Contains(w.Disowned, a.Lease))
	}})
}

// wholeSpool is a number of offers that is certain to fit into one message. A first message with
// fewer offers therefore lists the worker's whole spool.
const wholeSpool = 1000

// noteFirstOffers infers from a stream's first offers which leases the worker never saw, in case an
// earlier leader got NoteArrival and did not finish the work. It relies on two facts: a stream
// begins with offers of all logs in the spool, and grants arrive in order.
func (s *shipment) noteFirstOffers(offers []*pb.LogOffer) {
	if len(offers) >= wholeSpool {
		return
	}
	newest := fsm.LeaseID(0)
	began := s.began
	for _, o := range offers {
		newest = max(newest, fsm.LeaseID(o.Lease))
	}
	s.t.absences.add(absence{s.holder, func(a *fsm.Attempt) bool { return a.Lease < newest && endedBy(a, began) }})
}

func endedBy(a *fsm.Attempt, at int64) bool { return a.Outcome != nil && a.Ended <= at }

// hasRun reports whether the attempt's outcome came from its worker. If such an attempt has no log,
// the log is lost, not empty.
func hasRun(a *fsm.Attempt) bool {
	switch a.Outcome.GetKind() {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED,
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return true
	}
	return false
}

// completeUnseenLoop records empty logs for leases that their workers never saw. One scan of the
// jobs serves all workers that have arrived since the last scan. It then sleeps twenty times as
// long as the scan took.
func (t *term) completeUnseenLoop(ctx context.Context) error {
	defer t.absences.takeByWorker() // Discard the queue: the next term may have another state or time.
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.absences.wake:
		}
		begun := time.Now()
		unseen := t.findUnseen(t.absences.takeByWorker())
		took := time.Since(begun)
		for _, u := range unseen {
			t.completeEmptyLog(ctx, u)
		}
		if err := retry.Sleep(ctx, max(20*took, retryDelay)); err != nil {
			return err
		}
	}
}

// unseenLog is a log that its worker will never send.
type unseenLog struct {
	holder *pb.Holder
	offer  *pb.LogOffer
}

func (t *term) findUnseen(byWorker map[string][]absence) (unseen []unseenLog) {
	for j := range t.Store.Copy(nil).AllJobs() {
		for i := range j.Attempts {
			a := &j.Attempts[i]
			if a.Log != nil || hasRun(a) {
				continue
			}
			for _, w := range byWorker[a.Worker] {
				if j.Pool == w.holder.Pool && a.HeldBy(w.holder.Worker, w.holder.KeySha256) && w.covers(a) {
					unseen = append(unseen, unseenLog{w.holder, &pb.LogOffer{Lease: uint64(a.Lease), Job: uint64(j.ID), Attempt: uint32(a.No)}})
					break
				}
			}
		}
	}
	return unseen
}

// completeEmptyLog delivers an empty log in the worker's place, unless the worker has offered the log or
// a node has a part of it.
func (t *term) completeEmptyLog(ctx context.Context, u unseenLog) {
	key := keyOf(fsm.JobID(u.offer.Job), fsm.AttemptNo(u.offer.Attempt))
	h := t.newShipment(u.holder)
	defer t.detachShipment(h)
	for t.attachEmptyFlow(ctx, h, key, u.offer.Lease) == closed {
		// pruneFlows can close the flow while the other nodes are asked.
		if a, log := t.lookUpLog(key); a == nil || log != nil || ctx.Err() != nil {
			return
		}
	}
	empty := sha256.Sum256(nil)
	if err := h.storeChunks([]*pb.LogChunk{{Lease: u.offer.Lease, End: &pb.LogEnd{Sha256: empty[:]}}}); err != nil {
		// storeChunks ignores the chunk unless attachEmptyFlow has attached the flow to h.
		t.Logger.Warn("cannot end the log of an attempt that its worker never saw", "error", err)
	}
}

// attachEmptyFlow makes h the source of a log that no node has a part of and no worker has offered.
// It returns the stage that the flow was in.
func (t *term) attachEmptyFlow(ctx context.Context, h *shipment, key store.Key, lease uint64) stage {
	if t.statLog(key).Size > 0 {
		return growing
	}
	t.mu.Lock()
	f := t.openFlow(key, lease, false, 0)
	t.mu.Unlock()
	select {
	case <-f.placed:
	case <-ctx.Done():
		return closed
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if f.holder == nil && f.end == 0 && f.stage == growing {
		f.holder = h.holder
		f.ship = h
		h.flows[f.lease] = f
	}
	return f.stage
}
