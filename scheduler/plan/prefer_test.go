package plan

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/fsm"
)

// Without stealing, and with many workers that have a hint, the job goes to the worker that a full
// scan would pick: the one with the least reserved work, with ties going to the last name.
func TestPreferFindsLeastLoadedOfMany(t *testing.T) {
	const workers, maxWait = 400, 60_000
	random := rand.New(rand.NewPCG(1, 3))
	hints, runs := fakeHints{}, map[string]fsm.LeaseID{}
	book := &recordingHistory{fixedHistory: fixedHistory{hints, Costs{Cached: 7000, Uncached: maxWait}}}
	p := New(Policy{}, book)
	p.Resume()
	hold := func(name string, job fsm.JobID) {
		runs[name] = fsm.LeaseID(job)
		p.AddLease(Lease{ID: runs[name], Job: job, Worker: name, Slots: 1})
		p.ResolveGrant(job, false)
	}
	for i := range workers {
		name := fmt.Sprint("w", i)
		p.Join(Worker{Name: name, Slots: 1})
		hold(name, fsm.JobID(i+1))
		if i%4 > 0 {
			hints["h"] = append(hints["h"], name)
		}
	}
	p.Join(Worker{Name: "idle", Slots: 1}) // so that jobs are reserved when they arrive
	for id := fsm.JobID(1000); id < 3000; id++ {
		var want *worker
		for _, name := range hints["h"] {
			w := p.workers[name]
			if w.isActive() && w.workload <= maxWait && (want == nil || w.workload < want.workload || (w.workload == want.workload && w.name > want.name)) {
				want = w
			}
		}
		p.Queue(Job{ID: id, Hint: "h", Need: Need{Slots: 1}})
		if got := p.jobs[id].worker; got != want {
			t.Fatalf("job %d is reserved for %s, want %s", id, got.name, want.name)
		}
		some := fmt.Sprint("w", random.IntN(workers))
		switch n := random.IntN(10); {
		case n < 5:
			p.RemoveLease(runs[some])
			for _, g := range p.TakeGrants() {
				hold(g.Worker, g.Job)
			}
		case n == 5:
			p.SetInactive(some, []string{"", "is paused"}[random.IntN(2)])
		}
	}
	checkIndexes(t, p)
	if book.maxCount > maxRecentWorkers+1 {
		t.Errorf("%d workers were named at once, the most is %d", book.maxCount, maxRecentWorkers+1)
	}
}

func TestWorkspaceIsAwaitedForAWhile(t *testing.T) {
	for name, c := range map[string]struct {
		runningHint string
		startsAfter int64
	}{"behind another job": {"other", workspaceWaitLimit - deadlineMargin}, "not behind its own": {"h", 0}} {
		// The estimates say that the cache saves nothing, and that the running job takes long.
		p := New(Policy{Learn: true, Steal: true}, fixedHistory{
			fakeHints{"h": {"busy"}},
			Costs{Cached: 600_000, Uncached: 600_000, Measured: true, IsWorkspace: true},
		})
		p.Resume()
		p.Advance(1000)
		p.Join(Worker{Name: "busy", Slots: 1})
		p.AddLease(Lease{ID: 1, Job: 1, Worker: "busy", Slots: 1, Hint: c.runningHint, Started: 1000})
		p.Join(Worker{Name: "idle", Slots: 1})
		p.Queue(Job{ID: 2, Hint: "h", Need: Need{Slots: 1}})
		waited := int64(0)
		for ; len(p.TakeGrants()) == 0 && waited < 2*workspaceWaitLimit; waited += 1000 {
			p.Advance(2000 + waited)
		}
		if waited != c.startsAfter {
			t.Errorf("%s: the job has waited %d ms, want %d", name, waited, c.startsAfter)
		}
	}
}
