package leader

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// handleRevocation applies the revocation of a capability. The event loop does the same for a
// CapabilityRevoked event, and whichever comes first takes effect.
func (t *term) handleRevocation(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.revokeWorkers(id)
}

// isRevoked reports whether a capability was revoked or is no longer in the state. An empty id is
// never revoked: that worker was authorized some other way.
func isRevoked(s *fsm.State, id string) bool {
	if id == "" {
		return false
	}
	c, ok := s.Capability(id)
	return !ok || c.Revoked != 0
}

func (t *term) isRevoked(id string) (over bool) {
	t.store.View(func(s *fsm.State) { over = isRevoked(s, id) })
	return over
}

// revokeWorkers calls revokeWorker for each worker that connected with a capability. The lock is held.
func (t *term) revokeWorkers(id string) {
	if id == "" {
		return
	}
	for _, p := range t.pools {
		for _, m := range p.heartbeats.workers {
			if m.capability == id && !m.revoked {
				t.revokeWorker(p, m)
			}
		}
	}
}

// revokeWorker ends the worker's session and its leases; their jobs are requeued at once. The worker
// stays revoked until it connects with a different capability.
func (t *term) revokeWorker(p *pool, m *workerState) {
	m.revoked = true
	cause := capabilityRevoked(m.capability)
	t.log.Info("ending the leases of a worker whose capability was revoked", "pool", p.name, "worker", m.name, "leases", len(m.leases))
	for lease := range m.leases {
		t.revokeLease(lease)
	}
	if m.session == nil {
		return
	}
	for lease := range m.leases {
		m.session.sendStop(&pb.Stop{Lease: uint64(lease), Reason: pb.StopReason_STOP_FENCED, Message: cause.Message})
	}
	m.session.end(cause)
}

// revokeLease ends a lease of a revoked worker. If the proposal fails, the next upkeep retries it.
func (t *term) revokeLease(lease fsm.LeaseID) {
	c := expireLeaseCommand(lease, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, "the worker's capability was revoked")
	t.store.ProposeAsync(c, func(_ fsm.Result, err error) {
		if _, refused := errors.AsType[*fsm.Refusal](err); err != nil && !refused {
			t.results.add(proposalResult{revokeFailed: lease})
		}
	})
}

// retryRevocations repeats the calls of revokeLease that failed. The lock is held.
func (t *term) retryRevocations() {
	for _, lease := range t.failedRevocations {
		t.revokeLease(lease)
	}
	t.failedRevocations = t.failedRevocations[:0]
}

func capabilityRevoked(id string) *fsm.Refusal {
	return &fsm.Refusal{
		Kind:    reason.Unauthenticated,
		Message: fmt.Sprintf("capability %s was revoked: ask for a new one (weir cap create) and start the worker with it", id),
	}
}
