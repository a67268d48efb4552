package session

import (
	"sync"
	"time"
)

// renewals tracks when the worker's leases were last renewed. A renewal counts from when the
// heartbeat was sent, not from when it was acknowledged, because the leader may have received it,
// and restarted the lease's timer, right away.
type renewals struct {
	mu      sync.Mutex
	last    time.Duration            // Boottime of the latest renewal, or 0 if there was none
	pending map[uint64]time.Duration // send times of this session's unacknowledged heartbeats, by sequence number
}

// startSession records the start of a session. Its hello, which was sent at the Boottime asked,
// counts as a renewal.
func (r *renewals) startSession(asked time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = max(r.last, asked)
	r.pending = map[uint64]time.Duration{}
}

func (r *renewals) recordSent(seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending[seq] = Boottime()
}

func (r *renewals) recordAck(seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	at, ok := r.pending[seq]
	if !ok {
		return
	}
	r.last = max(r.last, at)
	for other := range r.pending {
		if other <= seq {
			delete(r.pending, other)
		}
	}
}

// Renewed returns the Boottime at which the latest acknowledged lease renewal was sent, or 0 if
// there was none.
func (s *Session) Renewed() time.Duration {
	s.renewed.mu.Lock()
	defer s.renewed.mu.Unlock()
	return s.renewed.last
}
