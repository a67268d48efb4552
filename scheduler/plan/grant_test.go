package plan

import "testing"

func poolWithPendingGrant(t *testing.T) *Pool {
	t.Helper()
	p := New(Policy{}, fixedHistory{fakeHints{}, Costs{Cached: 1000, Uncached: 60_000}})
	p.Resume()
	p.Join(Worker{Name: "w1", Slots: 1})
	p.Queue(Job{ID: 1, Need: Need{Slots: 1}})
	expectGrant(t, p)
	return p
}

func expectGrant(t *testing.T, p *Pool) {
	t.Helper()
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Job != 1 {
		t.Errorf("the grants are %v", grants)
	}
	checkIndexes(t, p)
}

// A job may be back in the backlog, its lease already ended, before the planner learns the result of
// the grant.
func TestResolveGrantAfterRequeue(t *testing.T) {
	p := poolWithPendingGrant(t)
	p.AddLease(Lease{ID: 1, Worker: "w1", Job: 1, Slots: 1})
	p.RemoveLease(1)
	p.Queue(Job{ID: 1, Need: Need{Slots: 1}})
	p.ResolveGrant(1, false)
	expectGrant(t, p)
}

// A grant that was in flight during a Reset, and is then refused, leaves the job in the backlog.
func TestResolveGrantRefusedAfterReset(t *testing.T) {
	p := poolWithPendingGrant(t)
	p.Reset()
	p.Load(1, func(yield func(Job) bool) { yield(Job{ID: 1, Need: Need{Slots: 1}}) })
	p.Resume()
	p.ResolveGrant(1, true)
	expectGrant(t, p)
}

// A job that was requeued before its grant was resolved, and has finished by the time of a Reset, is
// not queued again.
func TestResetForgetsFinishedJob(t *testing.T) {
	p := poolWithPendingGrant(t)
	p.AddLease(Lease{ID: 1, Worker: "w1", Job: 1, Slots: 1})
	p.RemoveLease(1)
	p.Queue(Job{ID: 1, Need: Need{Slots: 1}})
	p.Reset()
	p.Resume()
	p.ResolveGrant(1, false)
	if grants := p.TakeGrants(); len(grants)+p.Queued() != 0 {
		t.Errorf("%d jobs wait, and the grants are %v", p.Queued(), grants)
	}
	checkIndexes(t, p)
}

// A job whose grant is refused still remembers the worker that was lost while running it, and does
// not wait for that worker's cache.
func TestRefusedGrantKeepsLostWorkers(t *testing.T) {
	p := New(Policy{}, fixedHistory{fakeHints{"h": {"back"}}, Costs{Cached: 1000, Uncached: 60_000}})
	p.Resume()
	p.Join(Worker{Name: "back", Slots: 1})
	p.AddLease(Lease{ID: 9, Worker: "back", Job: 9, Slots: 1})
	p.Join(Worker{Name: "w1", Slots: 1})
	p.Queue(Job{ID: 1, Hint: "h", Need: Need{Slots: 1}, Lost: []string{"back"}})
	expectGrant(t, p)
	p.ResolveGrant(1, true)
	expectGrant(t, p)
}
