package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
)

func TestBranchWaitsForItsWorkerWithinTheUsualLimit(t *testing.T) {
	p := New(Policy{Steal: true, Learn: true}, fixedHistory{fakeHints{"app": {"a", "b", "c"}}, Costs{Cached: 1000, Uncached: 60_000}})
	p.Resume()
	for _, name := range []string{"a", "b", "c"} {
		p.Join(Worker{Name: name, Slots: 1})
	}
	p.branchWorkers.recordWorker(&Branch{branchID{1}, branchID{2}}, "b")
	p.branchWorkers.recordWorker(&Branch{branchID{1}, branchID{3}}, "c")
	expectGrant := func(want string) {
		t.Helper()
		got := ""
		for _, g := range p.TakeGrants() {
			got += g.Worker
		}
		if got != want {
			t.Fatalf("the job goes to %q, want %q", got, want)
		}
	}
	for i, c := range []struct {
		command byte
		worker  string
	}{{2, "b"}, {4, "c"}, {2, ""}} {
		p.Queue(Job{ID: fsm.JobID(i + 1), Hint: "app", Need: Need{Slots: 1}, Branch: &Branch{branchID{1}, branchID{c.command}}})
		expectGrant(c.worker)
	}
	p.Advance(unmeasuredWaitLimit / 2)
	expectGrant("")
	p.Advance(unmeasuredWaitLimit)
	expectGrant("a")
}
