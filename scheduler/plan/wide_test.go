package plan

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// On the only worker, a job of 8 slots starts despite an endless stream of one-slot jobs, within
// WideAfter plus one round of builds.
func TestWideJobStarts(t *testing.T) {
	const build, after = 10_000, 60_000 // ms
	p := New(Policy{WideAfter: after, Steal: true}, fixedHistory{fakeHints{}, Costs{Cached: build, Uncached: build}})
	p.Resume()
	p.Advance(1)
	p.Join(Worker{Name: "w", Slots: 8})
	next, ends := fsm.JobID(1), map[int64][]fsm.LeaseID{}
	small := func() {
		next++
		p.Queue(Job{ID: next, FairStart: int64(next), Client: "c", Need: Need{Slots: 1}})
	}
	take := func(now int64) (wide bool) {
		for _, g := range p.TakeGrants() {
			slots := p.jobs[g.Job].occupancy.slots
			p.AddLease(Lease{ID: fsm.LeaseID(g.Job), Job: g.Job, Worker: g.Worker, Slots: uint32(slots), Started: now})
			p.ResolveGrant(g.Job, false)
			ends[now+build] = append(ends[now+build], fsm.LeaseID(g.Job))
			if slots == 8 {
				return true
			}
		}
		return false
	}
	const step = 500
	starts := 0
	for now := int64(step); now < 10*after; now += step {
		p.Advance(now)
		for len(p.jobs) < 20 {
			small() // small jobs never run out
		}
		if now == 20*step {
			p.Queue(Job{ID: 1, Client: "d", Need: Need{Slots: 8}})
		}
		for _, id := range ends[now] {
			p.RemoveLease(id)
			if now%1000 == 0 {
				small()
			}
		}
		if len(p.leases) < 8 && now < 8*step {
			starts++ // the first builds begin at different times
		}
		if take(now) {
			waited := time.Duration(now-20*step) * time.Millisecond
			t.Logf("the wide job waited %v", waited)
			if waited > (after+2*build)*time.Millisecond {
				t.Errorf("the wide job waited %v", waited)
			}
			return
		}
	}
	t.Fatal("the wide job never started")
}

// Wide jobs that fall due together share one scan of the workers: all workers reserve slots, and each
// worker's builds are evaluated once.
func TestWideJobsDueAtOnceShareOneScan(t *testing.T) {
	const many, slots = 300, 8
	p := New(Policy{WideAfter: 60_000}, fixedHistory{fakeHints{}, Costs{Cached: 1000, Uncached: 1000}})
	p.Resume()
	p.Advance(1)
	id := fsm.JobID(0)
	for i := range many {
		name := fmt.Sprint("w", i)
		p.Join(Worker{Name: name, Slots: slots})
		for range slots - 1 {
			id++
			p.AddLease(Lease{ID: fsm.LeaseID(id), Job: id, Worker: name, Slots: 1, Started: 1})
		}
	}
	for range 2 * many {
		id++
		p.Queue(Job{ID: id, Need: Need{Slots: slots}})
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	p.Advance(60_001)
	runtime.ReadMemStats(&after)
	if n := p.slotReservations.workers.Len(); n != many {
		t.Errorf("%d of %d workers gather slots", n, many)
	}
	if n := after.Mallocs - before.Mallocs; n > 20*many { // evaluating a worker's builds allocates a slice
		t.Errorf("%d things were allocated for %d workers", n, many)
	}
	checkIndexes(t, p)
}
