package plan

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

const gib = 1 << 30

var requestSeeds = flag.Uint64("request-seeds", 30, "how many random histories with requests to play")

// TestRequestsInRandomHistories is TestPlannerAgreesWithState with jobs that ask for limits, and workers
// that change their size and stay away. No worker may be overcommitted, no job may wait for a worker that
// is smaller than another, and in the end no job may be left, however large.
func TestRequestsInRandomHistories(t *testing.T) {
	for seed := range testenv.Shrink(t, *requestSeeds, 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			o := newSimLeader(t, seed)
			o.hasRequests = true
			o.applyCommand(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: simPool, Config: o.config()}}})
			for i := range 3 {
				o.restartWithOtherSize(fmt.Sprint("w", i))
			}
			for range 300 {
				switch worker := fmt.Sprint("w", o.random.IntN(3)); o.random.IntN(30) {
				case 0:
					o.restartWithOtherSize(worker)
				case 1:
					o.pool.Leave(worker)
				case 2, 3:
					o.join(worker)
				default:
					o.step()
				}
				o.processEvents(o.random.IntN(3) == 0)
				o.checkReservations()
				checkLargestWorkers(t, o.pool)
				if t.Failed() {
					return
				}
			}
			o.drainWithoutOneWorker()
		})
	}
}

// addRequest gives most jobs limits, some of them larger than any worker.
func (o *simLeader) addRequest(c *pb.SubmitJob, spec *pb.JobSpec) {
	if o.random.IntN(4) == 0 {
		return
	}
	spec.Limits = &pb.Limits{MemoryBytes: []int64{0, gib, 3 * gib, 6 * gib, 100 * gib}[o.random.IntN(5)], CpuMillis: int64(o.random.IntN(2)) * 4000}
	if o.random.IntN(4) == 0 {
		spec.Services = []*pb.Service{{Name: "db"}}
	}
	var err error
	if c.Spec, err = proto.Marshal(spec); err != nil {
		o.t.Fatal(err)
	}
}

// restartWithOtherSize ends a worker's leases and registers it with other resources, or with none.
func (o *simLeader) restartWithOtherSize(name string) {
	for _, j := range slices.Collect(o.state.WorkerLeases(simPool, name)) {
		o.applyCommand(fsmtest.Finish(j.Lease, fsmtest.Holder(simPool, name), pb.OutcomeKind_OUTCOME_WORKER_RESTARTED))
	}
	old, _ := o.state.Worker(simPool, name)
	c := fsmtest.RegisterWorker(simPool, name, uint32(1+o.random.IntN(6)), fsm.WorkerPB(old).Labels...)
	c.GetRegisterWorker().ExtraSlots = old.ExtraSlots
	c.GetRegisterWorker().Resources = &pb.WorkerResources{
		MemoryBytes: []int64{0, 2 * gib, 4 * gib, 8*gib - 4096, 8 * gib, 16 * gib}[o.random.IntN(6)],
		StepLimits:  &pb.Limits{MemoryBytes: int64(o.random.IntN(3)/2) * 3 * gib, CpuMillis: int64(o.random.IntN(3)) * 1000},
	}
	o.applyCommand(c)
	o.join(name)
}

// checkReservations checks that the memory of a worker's jobs fits into the slots that other jobs leave.
func (o *simLeader) checkReservations() {
	for w := range o.state.Workers(simPool) {
		var memory int64
		freeSlots := int64(w.Slots)
		for j := range o.state.WorkerLeases(simPool, w.Name) {
			if r := j.Last().Reservation; r != nil {
				memory += r.Memory
			} else if !j.Interactive {
				freeSlots -= int64(j.Slots)
			}
		}
		if memory > w.Resources.Memory*freeSlots/int64(w.Slots) {
			o.t.Errorf("worker %s has promised %d of %d bytes, and other jobs leave %d of its %d slots", w.Name, memory, w.Resources.Memory, freeSlots, w.Slots)
		}
	}
}

// checkLargestWorkers checks that no class settles for less than a connected worker gives, and that no job
// waits for a worker that is too small.
func checkLargestWorkers(t *testing.T, p *Pool) {
	t.Helper()
	for _, c := range p.classes {
		if c.request == nil {
			continue
		}
		if best := p.findBestAllotment(c); best != c.best {
			t.Errorf("class %q expects %v, but workers give %v", c.key, c.best, best)
		}
		isFeasible := false
		for _, w := range p.workers {
			isFeasible = isFeasible || (w.isActive() && c.couldRun(w))
		}
		var least, highest int64 = 1 << 62, 0
		for _, w := range p.workers {
			given := c.request.allotmentFrom(w.resources).memory
			if w.isActive() && c.couldRunIfLargeEnough(w) {
				highest = max(highest, given)
			}
			if slices.Contains(w.fits, c) {
				least = min(least, given)
			}
		}
		if highest > 0 && !isFeasible && c.best != c.request.inFull() && len(p.returning) == 0 {
			t.Errorf("class %q waits for a worker that takes no jobs, and is too small anyway", c.key)
		}
		if least < highest && (highest == c.request.inFull().memory || least < highest*9/10) {
			t.Errorf("class %q would run with %d bytes, although a worker gives it %d", c.key, least, highest)
		}
	}
	for _, j := range p.jobs {
		if j.place == granted {
			continue
		}
		if j.worker != nil && !j.class.couldRun(j.worker) {
			t.Errorf("job %d waits for worker %s, which is too small", j.id, j.worker.name)
		}
		if (j.class.request != nil) != (j.request != nil && p.policy.ReserveMemory) {
			t.Errorf("job %d asks for %v, and its class for %v, under %+v", j.id, j.request, j.class.request, p.policy)
		}
		p.Explainer().Explain(j.id, 0) // Explain must not panic in any state
	}
}

// drainWithoutOneWorker runs all jobs that w0 or w1 could run, while w2 never returns.
func (o *simLeader) drainWithoutOneWorker() {
	o.join("w0")
	o.join("w1")
	o.pool.Leave("w2")
	o.awayForGood = "w2"
	o.drain()
}

func TestRequestsAreRoundedOnceThereAreMany(t *testing.T) {
	p := New(Policy{ReserveMemory: true}, stateHistory{fsm.New()})
	p.Resume()
	for i := range int64(5000) {
		p.Queue(Job{ID: fsm.JobID(1 + i), Client: "c", Need: Need{Request: &Request{Memory: gib + i<<20}}})
	}
	if len(p.classes) > maxExactRequests+16 {
		t.Errorf("5,000 sizes make %d classes", len(p.classes))
	}
	for _, j := range p.jobs {
		if asked, planned := j.request.Memory, j.class.request.Memory; planned < asked || planned > asked*5/4 {
			t.Fatalf("job %d asks for %d bytes, and is planned with %d", j.id, asked, planned)
		}
	}
}

func TestRequestsCountForWaitingSlots(t *testing.T) {
	p := New(Policy{ReserveMemory: true}, stateHistory{fsm.New()})
	p.Resume()
	p.Join(Worker{Name: "w", Slots: 8, Resources: fsm.Resources{Memory: 16 * gib}, Features: jobkind.AllFeatures, Inactive: "is paused"})
	p.Queue(Job{ID: 1, Client: "c", Need: Need{Request: &Request{Memory: 3 * gib, Services: 1}}})
	p.Queue(Job{ID: 2, Client: "c", Need: Need{Request: &Request{Memory: 500 * gib}}})
	if got := p.WaitingSlots(); got != 3+8 {
		t.Errorf("the jobs want %d slots, want 3 and 8", got)
	}
}
