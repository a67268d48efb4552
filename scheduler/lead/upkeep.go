package lead

import (
	"context"
	"fmt"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	// pulse is how long the state's own time may stand still.
	pulse = time.Minute
	// again is the pause before a failed proposal is repeated.
	again = time.Second
	// verifyTime and transferTime bound the questions to the other nodes.
	verifyTime   = 2 * time.Second
	transferTime = 5 * time.Second
)

// interval is how often the leader checks for silent workers.
func (t *term) interval() time.Duration {
	return min(max(t.config.LeaseTTL/30, 100*time.Millisecond), 500*time.Millisecond)
}

// untilUpkeep is how long the loop may sleep.
func (t *term) untilUpkeep() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	wait := t.lookAt - t.elapsed()
	if t.due != 0 && !t.ticking {
		wait = min(wait, time.Duration(t.due-t.store.Now())*time.Millisecond)
	}
	return max(wait, 0)
}

// upkeep does what depends only on time.
func (t *term) upkeep() {
	t.tick()
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.elapsed()
	if now < t.lookAt {
		return
	}
	t.lookAt = now + t.interval()
	t.readmit()
	t.takeKept()
	t.noteBegun()
	t.freeKeys(now)
	t.nodes = t.addresses()
	t.crowd.update(t.pools, now)
	for _, p := range t.pools {
		p.plan.Advance(t.store.Now())
		t.judge(p, now)
	}
}

// tick moves the state's time forward when a back-off ends, or after a long time without
// commands.
func (t *term) tick() {
	var state int64
	t.mu.Lock()
	defer t.mu.Unlock()
	t.store.View(func(s *fsm.State) { t.due, state = s.Due(), s.Now() })
	now := t.store.Now()
	if t.ticking || (t.due == 0 || t.due > now) && now-state < pulse.Milliseconds() {
		return
	}
	t.ticking = true
	t.store.ProposeAsync(&pb.Command{Op: &pb.Command_Tick{Tick: &pb.Tick{}}}, func(_ fsm.Result, err error) {
		t.notes.add(note{ticked: true, err: err})
	})
}

// judge acts on the silence of a pool's workers. The lock is held.
func (t *term) judge(p *pool, now time.Duration) {
	v := p.roster.check(now, t.interval())
	for _, m := range v.silent {
		if s := m.session; !s.silent.Swap(true) {
			t.log.Warn("worker is silent", "pool", p.name, "worker", m.name, "for", (now - m.lastHeard()).Round(time.Millisecond))
			t.applyStatus(s)
		}
	}
	for _, m := range v.mute {
		if m.session != nil {
			m.session.end(fmt.Errorf("the worker has been silent for %v, the time to live of its leases: %w", p.roster.ttl, ErrInterrupted))
		}
	}
	for _, m := range p.roster.members {
		if m.session != nil && m.session.stuck(now, p.roster.ttl) {
			m.session.end(errSlow)
		}
	}
	if v.suspect {
		t.suspectSelf(p, v)
	}
	t.expire(t.losses(p, v, now))
}

// suspectSelf handles the case that so many workers fell silent at once that this node may be
// cut off itself: it transfers leadership. If it never heard those workers in this term, they
// have not come back from an election, and another leader would not help.
func (t *term) suspectSelf(p *pool, v verdict) {
	t.metrics.suspected.Inc()
	t.log.Warn("many workers fell silent at once; this node may be cut off, so their leases hold for one more time to live",
		"pool", p.name, "leases", v.leases, "ttl", p.roster.ttl)
	if !v.met || t.transfers {
		return
	}
	t.transfers = true
	t.parts.Go(func() {
		ctx, cancel := context.WithTimeout(t.leadership, transferTime)
		defer cancel()
		if err := t.store.Node().Transfer(ctx, ""); err != nil && t.leadership.Err() == nil {
			t.log.Warn("cannot transfer leadership; still leading", "error", err)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		t.transfers = false
	})
}

// loss is a lease to be given up.
type loss struct {
	lease fsm.LeaseID
	kind  pb.OutcomeKind
	why   string
}

// losses returns the leases of workers that were silent for too long, and those that their
// workers no longer mention.
func (t *term) losses(p *pool, v verdict, now time.Duration) (all []loss) {
	for _, m := range v.over {
		m.grace = now + again // if this fails
		kind := pb.OutcomeKind_OUTCOME_WORKER_LOST
		if m.revoked {
			kind = pb.OutcomeKind_OUTCOME_WORKER_REVOKED
		}
		why := fmt.Sprintf("worker %s %s", m.name, m.unheard(now))
		t.log.Warn("expiring the leases of a silent worker", "pool", p.name, "worker", m.name, "leases", len(m.leases))
		for id := range m.leases {
			all = append(all, loss{id, kind, why})
		}
	}
	for _, o := range v.orphans {
		t.log.Warn("expiring a lease that its worker no longer mentions", "pool", p.name, "worker", o.member.name, "lease", o.lease)
		all = append(all, loss{o.lease, pb.OutcomeKind_OUTCOME_WORKER_LOST, fmt.Sprintf("worker %s neither runs it nor has reported its end", o.member.name)})
	}
	return all
}

// expire ends leases once a majority has confirmed that this node still leads.
func (t *term) expire(losses []loss) {
	if len(losses) == 0 {
		return
	}
	t.parts.Go(func() {
		ctx, cancel := context.WithTimeout(t.leadership, verifyTime)
		defer cancel()
		if err := t.store.Node().Verify(ctx); err != nil {
			return // the check is made again
		}
		for _, l := range losses {
			t.propose("expire lease", expireLease(l.lease, l.kind, l.why))
		}
	})
}

func expireLease(id fsm.LeaseID, why pb.OutcomeKind, message string) *pb.Command {
	return &pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: &pb.ExpireLease{Lease: uint64(id), Why: why, Message: message}}}
}
