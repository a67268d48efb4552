package plan

import "testing"

func TestClockNeverGoesBack(t *testing.T) {
	var c clock
	for _, step := range []struct {
		what              string
		clusterTime, want int64
	}{
		{"the start", 100_000, 100_000},
		{"a small lag", 100_000 - maxClockLag, 100_000},
		{"the end of the lag", 101_000, 101_000},
		{"the time is set back", 41_000, 101_000},
		{"a second later", 42_000, 102_000},
		{"the time is set back again", 12_000, 102_000},
		{"another second later", 13_000, 103_000},
	} {
		c.advanceClock(step.clusterTime)
		if c.now != step.want {
			t.Fatalf("%s: the clock shows %d, want %d", step.what, c.now, step.want)
		}
	}
}

// A job waits for its workspace equally long whether it was queued before or after the cluster's
// time was set back, and also if it is queued again after a refused grant.
func TestClockKeepsWaitsWhenTimeIsSetBack(t *testing.T) {
	const before, after, hint = 9_000_000, 1_000_000, "weir-workspace/a"
	costs := Costs{IsWorkspace: true}
	p := New(Policy{Steal: true, Learn: true}, fixedHistory{fakeHints{hint: {"home"}}, costs})
	p.Advance(before)
	p.Resume()
	p.Join(Worker{Name: "home", Slots: 1})
	p.AddLease(Lease{ID: 9, Job: 9, Worker: "home", Slots: 1, Started: before})
	p.Join(Worker{Name: "idle", Slots: 2})
	p.Queue(Job{ID: 1, Hint: hint, QueuedAt: before})
	p.Advance(after)
	p.Queue(Job{ID: 2, Hint: hint, QueuedAt: after})

	p.Advance(after + costs.maxIdleWait() - 1)
	if grants := p.TakeGrants(); len(grants) != 0 {
		t.Fatalf("before the wait has ended: granted %v", grants)
	}
	p.Advance(after + costs.maxIdleWait())
	if grants := p.TakeGrants(); len(grants) != 2 {
		t.Fatalf("after the wait has ended: granted %v, want both jobs", grants)
	}
	p.ResolveGrant(2, true)
	if got := p.jobs[2].queuedAt; got != before {
		t.Errorf("after a refused grant, the job was queued at %d on the planner's clock, want %d", got, before)
	}
}
