package session

import (
	"sync"
	"time"
)

// renewals tracks when the worker's leases were last renewed. It uses the time at which an
// acknowledged heartbeat was sent, since the cluster may have received it right away.
type renewals struct {
	mu      sync.Mutex
	last    time.Duration            // by Boottime; 0: never
	pending map[uint64]time.Duration // heartbeats of this session, by number
}

// startSession starts a new session, whose hello was sent at asked.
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

// Renewed returns when the latest acknowledged renewal was sent, by Boottime; 0: never.
func (s *Session) Renewed() time.Duration {
	s.renewed.mu.Lock()
	defer s.renewed.mu.Unlock()
	return s.renewed.last
}
