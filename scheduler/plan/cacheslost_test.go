package plan

import "testing"

// A job that waits for the worker with its cache goes elsewhere once that worker has pruned the cache.
// Jobs whose caches remain keep waiting.
func TestCachesLostReplansReservedJobs(t *testing.T) {
	hints := fakeHints{"cold": {"w1"}, "warm": {"w1"}}
	p := New(Policy{}, fixedHistory{hints, Costs{Cached: 1000, Uncached: 60_000}})
	p.Resume()
	p.Join(Worker{Name: "w1", Slots: 1})
	p.AddLease(Lease{ID: 1, Worker: "w1", Job: 1, Slots: 1})
	p.Join(Worker{Name: "w2", Slots: 2})
	p.Queue(Job{ID: 2, Hint: "cold", Need: Need{Slots: 1}})
	p.Queue(Job{ID: 3, Hint: "warm", Need: Need{Slots: 1}})
	if grants := p.TakeGrants(); len(grants) > 0 {
		t.Fatalf("%v, while the worker that has the caches is busy", grants)
	}
	delete(hints, "cold")
	p.CachesLost("w1")
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Job != 2 || grants[0].Worker != "w2" {
		t.Errorf("the grants are %v", grants)
	}
	p.CachesLost("w9")
	checkIndexes(t, p)
}

// If a worker was keeping slots free for a job and loses that job's cache, it offers the slots to
// other jobs.
func TestCachesLostReleasesClaim(t *testing.T) {
	hints := fakeHints{"h": {"w1"}}
	p := New(Policy{WideAfter: 1000}, fixedHistory{hints, Costs{Cached: 60_000, Uncached: 600_000}})
	p.Resume()
	p.Join(Worker{Name: "w1", Slots: 8})
	p.AddLease(Lease{ID: 1, Worker: "w1", Job: 1, Slots: 1})
	p.AddLease(Lease{ID: 2, Worker: "w1", Job: 2, Slots: 1})
	p.Advance(1)
	p.Queue(Job{ID: 3, Hint: "h", Need: Need{Slots: 8}})
	p.Advance(2000)
	p.RemoveLease(2)
	if w := p.workers["w1"]; w.wideJob == nil || w.idle {
		t.Fatal("the worker gathers no slots")
	}
	p.Join(Worker{Name: "w2", Slots: 8})
	delete(hints, "h")
	p.CachesLost("w1")
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Job != 3 || grants[0].Worker != "w2" {
		t.Errorf("the grants are %v", grants)
	}
	p.Queue(Job{ID: 4, Need: Need{Slots: 7}})
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Job != 4 || grants[0].Worker != "w1" {
		t.Errorf("the grants are %v", grants)
	}
	checkIndexes(t, p)
}
