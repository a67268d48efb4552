package lead

import "github.com/weirbuild/weir/proto/pb"

// Silent is the state of a worker that is connected and has missed heartbeats.
const Silent = "silent"

// Awaited is the state of a worker that an earlier leader knew and that may still be looking
// for the new one.
const Awaited = "awaited"

// describe adds to a list of workers what only the leader knows.
func (t *term) describe(list []*pb.Worker) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.elapsed()
	for _, w := range list {
		w.State = "disconnected"
		p, ok := t.pools[w.Pool]
		if !ok {
			continue
		}
		m, ok := p.roster.members[w.Name]
		if !ok {
			continue
		}
		if m.awaited(now) {
			w.State = Awaited
		}
		if m.met {
			w.LastHeardMsAgo = max((now - m.lastHeard()).Milliseconds(), 1)
		}
		if m.session != nil {
			w.Connected, w.RelayedBy, w.State = true, m.session.by.RelayedBy, m.session.stateName()
			w.Kinds, w.Revision, w.Disk = m.session.kinds, m.session.revision, m.session.disk
			if status := m.session.status; !status.GetReady() {
				w.Why = status.GetWhy()
			}
			w.BootId, w.Updates, w.UpdateError = m.session.boot, m.session.update.takes, m.session.update.err
		}
	}
}

// stateName is the worker's state in a word: ready, paused, draining, silent, or
// not ready.
func (s *session) stateName() string {
	switch {
	case s.silent.Load():
		return Silent
	case s.member.pause != nil:
		return "paused"
	case s.status.GetDraining():
		return "draining"
	case !s.status.GetReady():
		return "not ready"
	}
	return "ready"
}

// census counts a pool's workers by state, and their slots. Lost workers are those that should
// be connected.
type census struct {
	states                       map[string]int
	connected, lost, slots, free int
}

// count takes the census of a pool with this many registered workers.
func (t *term) count(pool string, registered int) census {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := census{states: map[string]int{"ready": 0, "paused": 0, "draining": 0, "not ready": 0, Silent: 0, "disconnected": 0}}
	if p, ok := t.pools[pool]; ok {
		now := t.elapsed()
		for _, m := range p.roster.members {
			switch {
			case m.session != nil:
				c.connected++
				c.slots += int(m.session.slots)
				c.states[m.session.stateName()]++
			case m.pause == nil && !m.awaited(now):
				c.lost++
			}
		}
		c.free = p.plan.FreeSlots()
	}
	c.states["disconnected"] = max(registered-c.connected, 0)
	return c
}
