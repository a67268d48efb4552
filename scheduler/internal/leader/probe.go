package leader

import (
	"context"
	"sync"
	"time"
)

// probeTimeout is how long a worker has to answer before another process may take its place.
const probeTimeout = time.Second

// prober asks a session's worker whether it is still alive.
type prober struct {
	mu       sync.Mutex
	nonce    uint64
	answered chan struct{}
}

// startProbe returns the nonce for a new probe, and a channel that the reply closes.
func (p *prober) startProbe() (nonce uint64, answered <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.nonce++
	p.answered = make(chan struct{})
	return p.nonce, p.answered
}

// handleReply accepts the reply to the latest probe and ignores older ones.
func (p *prober) handleReply(nonce uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answered != nil && nonce == p.nonce {
		close(p.answered)
		p.answered = nil
	}
}

// respondsToProbe reports whether the session's worker replies within probeTimeout.
func (s *session) respondsToProbe(ctx context.Context) bool {
	nonce, answered := s.prober.startProbe()
	if s.out.queueProbe(nonce) != nil {
		return false
	}
	select {
	case <-answered:
		return true
	case <-time.After(probeTimeout):
	case <-s.ctx.Done():
	case <-ctx.Done():
	}
	return false
}
