package lead

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// handleRevocation handles the revocation of a capability. The event of the revocation does the same, and
// whichever comes first takes effect.
func (t *term) handleRevocation(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.revokeWorkers(id)
}

// isRevoked reports whether a capability was revoked; if the state no longer has it, it was. A
// worker without a capability has another right to connect.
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

// revokeWorkers dismisses the workers that connected with a capability. The lock is held.
func (t *term) revokeWorkers(id string) {
	if id == "" {
		return
	}
	for _, p := range t.pools {
		for _, m := range p.roster.workers {
			if m.capability == id && !m.revoked {
				t.revokeWorker(p, m)
			}
		}
	}
}

// revokeWorker ends the worker's session and its leases; their jobs are queued again at once.
// The worker stays dismissed until it connects with another capability.
func (t *term) revokeWorker(p *pool, m *workerState) {
	m.revoked = true
	cause := capabilityRevoked(m.capability)
	t.log.Info("worker dismissed: its capability was revoked", "pool", p.name, "worker", m.name, "leases", len(m.leases))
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

// revokeLease ends a lease of a dismissed worker. If that fails, it is tried again.
func (t *term) revokeLease(lease fsm.LeaseID) {
	c := expireLeaseCommand(lease, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, "the worker's capability was revoked")
	t.store.ProposeAsync(c, func(_ fsm.Result, err error) {
		if _, refused := errors.AsType[*fsm.Refusal](err); err != nil && !refused {
			t.results.add(proposalResult{revokeFailed: lease})
		}
	})
}

// retryRevocations tries again to end leases that revokeLease could not end. The lock is held.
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
