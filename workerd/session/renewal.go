package session

import (
	"sync"
	"time"
)

// helloSeq stands for a session's hello among the sequence numbers of its heartbeats, which begin at 1.
const helloSeq = 0

// renewals tracks when the worker's leases were last renewed. A renewal counts from when the
// heartbeat was sent, not from when it was acknowledged, because the leader may have received it,
// and restarted the lease's timer, right away.
type renewals struct {
	mu      sync.Mutex
	last    time.Duration            // Boottime of the latest renewal, or 0 if there was none
	ttl     time.Duration            // how long a renewal lasts, as the leader has last said; 0: unknown
	pending map[uint64]time.Duration // send times of this session's unanswered hello and heartbeats, by sequence number
}

// startSession records that a new session's hello was sent at the Boottime asked.
func (r *renewals) startSession(asked time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending = map[uint64]time.Duration{helloSeq: asked}
}

func (r *renewals) recordSent(seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pending[seq] = Boottime()
}

// recordAck records the answer to a hello or heartbeat. ttl is 0 if the answer does not name the lease time.
func (r *renewals) recordAck(seq uint64, ttl time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ttl > 0 {
		r.ttl = ttl
	}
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
// there was none. The host has been given the stops that came with that acknowledgement.
func (s *Session) Renewed() time.Duration {
	s.renewed.mu.Lock()
	defer s.renewed.mu.Unlock()
	return s.renewed.last
}

// LeaseTTL returns how long a lease lasts after its renewal, or 0 if no leader has said so.
func (s *Session) LeaseTTL() time.Duration {
	s.renewed.mu.Lock()
	defer s.renewed.mu.Unlock()
	return s.renewed.ttl
}
