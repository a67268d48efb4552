package session

import "context"

// answerProbe tells the leader that this worker is alive, or leaves that to checkProbes.
func (r *receiver) answerProbe(nonce uint64) {
	if r.session.cfg.IsAlive == nil {
		r.session.sendProbeReply(nonce)
		return
	}
	select {
	case r.probes <- nonce:
	default: // two earlier probes still have no answer
	}
}

// checkProbes answers the probes for which Config.IsAlive holds, until ctx ends.
func (s *Session) checkProbes(ctx context.Context, probes <-chan uint64) {
	for s.cfg.IsAlive != nil {
		select {
		case nonce := <-probes:
			if s.cfg.IsAlive(ctx) {
				s.sendProbeReply(nonce)
			}
		case <-ctx.Done():
			return
		}
	}
}

func (s *Session) sendProbeReply(nonce uint64) {
	s.out.put(func() { s.out.probes = append(s.out.probes, nonce) })
}
