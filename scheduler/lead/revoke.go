package lead

import (
	"errors"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// revoke handles the revocation of a capability. The event of the revocation does the same, and
// whichever comes first takes effect.
func (t *term) revoke(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.dismiss(id)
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

// dismiss dismisses the workers that connected with a capability. The lock is held.
func (t *term) dismiss(id string) {
	if id == "" {
		return
	}
	for _, p := range t.pools {
		for _, m := range p.roster.members {
			if m.capability == id && !m.revoked {
				t.dismissMember(p, m)
			}
		}
	}
}

// dismissMember ends the worker's session and its leases; their jobs are queued again at once.
// The worker stays dismissed until it connects with another capability.
func (t *term) dismissMember(p *pool, m *member) {
	m.revoked = true
	cause := capabilityRevoked(m.capability)
	t.log.Info("worker dismissed: its capability was revoked", "pool", p.name, "worker", m.name, "leases", len(m.leases))
	for lease := range m.leases {
		t.takeBack(lease)
	}
	if m.session == nil {
		return
	}
	for lease := range m.leases {
		m.session.sendStop(&pb.Stop{Lease: uint64(lease), Reason: pb.StopReason_STOP_FENCED, Message: cause.Message})
	}
	m.session.end(cause)
}

// takeBack ends a lease of a dismissed worker. If that fails, it is tried again.
func (t *term) takeBack(lease fsm.LeaseID) {
	c := expireLease(lease, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, "the worker's capability was revoked")
	t.store.ProposeAsync(c, func(_ fsm.Result, err error) {
		if _, refused := errors.AsType[*fsm.Refusal](err); err != nil && !refused {
			t.notes.add(note{kept: lease})
		}
	})
}

// takeKept tries again to end leases that takeBack could not end. The lock is held.
func (t *term) takeKept() {
	for _, lease := range t.kept {
		t.takeBack(lease)
	}
	t.kept = t.kept[:0]
}

func capabilityRevoked(id string) *fsm.Refusal {
	return &fsm.Refusal{
		Kind:    reason.Unauthenticated,
		Message: fmt.Sprintf("capability %s was revoked: ask for a new one (weir cap create) and start the worker with it", id),
	}
}
