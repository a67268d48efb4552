package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
)

// A worker takes its reserved jobs in order of their client's priorities, except for a job that would
// only wait for the build that makes its cache, or that needs too many slots.
func TestPrioritySkipsWideJobsAndThoseThatAwaitACacheBuild(t *testing.T) {
	hints := fakeHints{"old": {"w"}}
	p := New(Policy{Steal: true, WideAfter: 60_000}, fixedHistory{hints, Costs{Cached: 1000, Uncached: 60_000}})
	p.Resume()
	p.Advance(1)
	p.Join(Worker{Name: "w", Slots: 3})
	for id, hint := range []string{"new", "", ""} { // the first job builds a new cache
		j := Job{ID: 1 + fsm.JobID(id), Hint: hint}
		p.Queue(j)
		p.AddLease(Lease{ID: fsm.LeaseID(j.ID), Worker: "w", Job: j.ID, Hint: hint, Started: 1})
		p.ResolveGrant(j.ID, false)
	}
	hints["new"] = []string{"w"}
	p.TakeGrants()
	p.Join(Worker{Name: "idle", Slots: 3})
	for _, j := range []Job{
		{ID: 10, FairStart: 1, Hint: "old"},
		{ID: 11, FairStart: 2, Hint: "old", Priority: 1},
		{ID: 12, FairStart: 3, Hint: "old", Priority: 2, Need: Need{Slots: 2}},
		{ID: 13, FairStart: 4, Hint: "new", Priority: 3},
	} {
		p.Queue(j)
	}
	if _, jobs := p.Workload("w"); jobs != 4 || len(p.TakeGrants()) > 0 {
		t.Fatalf("%d jobs are reserved for the worker with their caches, want 4", jobs)
	}
	p.RemoveLease(2)
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0] != (Grant{Job: 11, Worker: "w", InPlaceOf: 10}) {
		t.Errorf("grants: %v", grants)
	}
	checkIndexes(t, p)
}
