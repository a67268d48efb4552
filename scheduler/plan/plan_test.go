package plan

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"testing"

	"github.com/weirbuild/weir/fsm"
)

// The order of the backlog is a strict one: of two jobs exactly one is first,
// and it is transitive.
func TestOrderIsStrict(t *testing.T) {
	var jobs []*job
	for id := range fsm.JobID(3) {
		for _, urgent := range []bool{false, true} {
			for _, start := range []int64{-1, 0, 7} {
				jobs = append(jobs, &job{id: id*6 + fsm.JobID(len(jobs)), urgent: urgent, fairStart: start})
			}
		}
	}
	for _, a := range jobs {
		for _, b := range jobs {
			if a == b && backlogLess(a, b) {
				t.Errorf("%v is before itself", *a)
			}
			if a != b && backlogLess(a, b) == backlogLess(b, a) {
				t.Errorf("%v and %v have no order", *a, *b)
			}
			for _, c := range jobs {
				if backlogLess(a, b) && backlogLess(b, c) && !backlogLess(a, c) {
					t.Errorf("%v, %v, %v: not transitive", *a, *b, *c)
				}
			}
		}
	}
}

// Classes without jobs are forgotten, also by the workers.
func TestClassesAreSwept(t *testing.T) {
	p := New(Policy{}, fixedHistory{fakeHints{}, Costs{Cached: 10, Uncached: 600}})
	p.Resume()
	label := func(i int) []fsm.Label { return []fsm.Label{{Name: "n", Value: fmt.Sprint(i)}} }
	var all []fsm.Label
	for i := range 4 * minSweepClasses {
		all = append(all, label(i)...)
	}
	p.Join(Worker{Name: "w", Slots: 1, Labels: all})
	for i := range 4 * minSweepClasses {
		id := fsm.JobID(i + 1)
		p.Queue(Job{ID: id, Need: Need{Slots: 1, Labels: label(i)}})
		if got := p.TakeGrants(); len(got) != 1 || got[0].Job != id {
			t.Fatalf("job %d: granted %v", id, got)
		}
		p.ResolveGrant(id, false)
	}
	if n := len(p.classes); n > minSweepClasses {
		t.Errorf("%d classes are left, want at most %d", n, minSweepClasses)
	}
	if n := len(p.workers["w"].fits); n > minSweepClasses {
		t.Errorf("the worker looks at %d classes, want at most %d", n, minSweepClasses)
	}
}

// BenchmarkLifecycle measures the planner's work for one job, from queueing to its end. The pool
// has 100,000 queued jobs, half of them with cache hints, and 100 workers of 8 slots.
func BenchmarkLifecycle(b *testing.B) {
	random := rand.New(rand.NewPCG(1, 2))
	hints := fakeHints{}
	for i := range 1000 {
		hints[fmt.Sprint("h", i)] = []string{fmt.Sprint("w", i%100), fmt.Sprint("w", i%77)}
	}
	p := New(Policy{}, fixedHistory{hints, Costs{Cached: 10_000, Uncached: 600_000}})
	var next fsm.JobID
	queue := func() {
		next++
		j := Job{ID: next, FairStart: random.Int64N(1 << 30), Need: Need{Slots: 1 + uint32(random.IntN(2))}}
		if next%2 == 0 {
			j.Hint = fmt.Sprint("h", random.IntN(1000))
		}
		p.Queue(j)
	}
	for range 100_000 {
		queue()
	}
	for i := range 100 {
		p.Join(Worker{Name: fmt.Sprint("w", i), Slots: 8})
	}
	p.Resume()
	running := p.TakeGrants()
	b.ResetTimer()
	b.ReportAllocs()
	for range b.N {
		g := running[0]
		running = running[1:]
		lease := fsm.LeaseID(g.Job)
		p.AddLease(Lease{ID: lease, Worker: g.Worker, Job: g.Job, Slots: uint32(p.jobs[g.Job].occupancy.slots)})
		p.ResolveGrant(g.Job, false)
		queue()
		p.RemoveLease(lease)
		running = append(running, p.TakeGrants()...)
	}
}

// BenchmarkLoadMillion measures the cost of an election with a million jobs queued.
func BenchmarkLoadMillion(b *testing.B) {
	var before, after runtime.MemStats
	for range b.N {
		runtime.GC()
		runtime.ReadMemStats(&before)
		p := New(Policy{}, fixedHistory{fakeHints{}, Costs{Cached: 10_000, Uncached: 600_000}})
		p.Load(1_000_000, func(yield func(Job) bool) {
			for id := range fsm.JobID(1_000_000) {
				if !yield(Job{ID: id + 1, FairStart: int64(id), Need: Need{Slots: 1}}) {
					return
				}
			}
		})
		p.Resume()
		runtime.GC()
		runtime.ReadMemStats(&after)
		b.ReportMetric(float64(after.HeapAlloc-before.HeapAlloc)/1e6, "bytes/job")
		runtime.KeepAlive(p)
	}
}
