//go:build linux

package bench

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"runtime"
	"syscall"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
	"github.com/weirbuild/weir/scheduler/sim"
)

// measurePlanner measures the scheduler's decisions in this process, without a cluster. It counts
// CPU time.
func (b *bench) measurePlanner(ctx context.Context) error {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	grants := b.fullOrQuick(50_000, 20_000)
	for _, c := range []struct {
		name, limit string
		times       float64
		full, bare  plannerScenario
	}{
		{"100000 jobs that fit nothing", "of %d grants; the limit has nothing else queued", 2,
			plannerScenario{workers: 100, unfit: 100_000}, plannerScenario{workers: 100}},
		{"a hint that 1000 workers have", "of %d grants; in the limit 32 of 1000 have it", 2,
			plannerScenario{workers: 1000, withHint: 1000}, plannerScenario{workers: 1000, withHint: 32}},
	} {
		var full, bare sample
		for range b.fullOrQuick(5, 3) {
			full = append(full, c.full.timeGrants(grants))
			bare = append(bare, c.bare.timeGrants(grants))
		}
		b.printFigure(atMostOf(c.name, full.quantile(0.5), bare.quantile(0.5), c.times, fmt.Sprintf(c.limit, grants)))
	}
	if err := b.measureBursts(); err != nil {
		return err
	}
	jobs := b.fullOrQuick(1_000_000, 100_000)
	took, err := simulateJobs(ctx, jobs)
	if err != nil {
		return err
	}
	b.printFigure(atMost(fmt.Sprintf("%d jobs simulated", jobs), took,
		time.Duration(jobs)*time.Minute/1_000_000, "100 workers of 8 slots; processor time"))
	return nil
}

// plannerScenario describes a measurement: the number of workers, how many of them have the jobs'
// cache hint, and the number of queued jobs that no worker can run.
type plannerScenario struct{ workers, withHint, unfit int }

// timeGrants measures how long the planner takes to queue, grant and finish a number of jobs.
func (s plannerScenario) timeGrants(jobs int) time.Duration {
	p := s.newPlanner()
	job := plan.Job{Client: "c", Need: plan.Need{Slots: 1}}
	if s.withHint > 0 {
		job.Hint = "h"
	}
	runtime.GC()
	begun := ownCPUTime()
	for id := range fsm.JobID(jobs) {
		job.ID = id + 1
		p.Queue(job)
		for _, g := range p.TakeGrants() {
			p.AddLease(plan.Lease{ID: fsm.LeaseID(g.Job), Job: g.Job, Worker: g.Worker, Slots: 1, Client: "c"})
			p.ResolveGrant(g.Job, false)
			p.RemoveLease(fsm.LeaseID(g.Job))
		}
	}
	return ownCPUTime() - begun
}

// ownCPUTime is the CPU time of this process.
func ownCPUTime() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(fmt.Sprintf("getrusage: %v", err)) // impossible with these constant arguments
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func (s plannerScenario) newPlanner() *plan.Pool {
	state := fsm.New()
	state.Apply(&pb.Command{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: poolName}}})
	state.Apply(&pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "c"}}})
	p := plan.New(plan.Policy{Steal: true, WideAfter: 60_000}, stateHistory{state})
	p.Resume()
	for id := range fsm.JobID(s.unfit) {
		labels := []fsm.Label{{Name: "os", Value: fmt.Sprint(id % 20)}}
		p.Queue(plan.Job{ID: 1<<40 + id, Client: "c", Need: plan.Need{Slots: uint32(9 + id%50), Labels: labels}})
	}
	spec := sha256.Sum256(nil)
	for i := range s.workers {
		name := fmt.Sprint("w", i)
		p.Join(plan.Worker{Name: name, Slots: 8})
		state.Apply(&pb.Command{
			Op: &pb.Command_RegisterWorker{RegisterWorker: &pb.RegisterWorker{Pool: poolName, Name: name, KeySha256: spec[:], Slots: 8}},
		})
		if i < s.withHint {
			state.Apply(&pb.Command{Op: &pb.Command_SubmitJob{SubmitJob: &pb.SubmitJob{
				Client: "c", Pool: poolName, SpecSha256: spec[:], CacheHint: "h", Slots: 1, GrantTo: name,
			}}})
		}
	}
	return p
}

// stateHistory answers the planner's queries from the state, as the leader does.
type stateHistory struct{ state *fsm.State }

// Has implements plan.Book.
func (h stateHistory) Has(hint, worker string) bool { return h.state.HasHint(poolName, hint, worker) }

// Workers implements plan.Book.
func (h stateHistory) Workers(hint string, limit int) []string {
	return plan.WorkersOf(h.state, poolName, hint, limit)
}

// Costs implements plan.Book.
func (h stateHistory) Costs(client, hint string) plan.Costs {
	return plan.CostsOf(h.state, poolName, client, hint)
}

// simulateJobs runs slightly more load than 100 workers with 8 slots can handle, so that the queue
// grows, until all jobs have finished.
func simulateJobs(ctx context.Context, jobs int) (time.Duration, error) {
	begun := ownCPUTime()
	ended := 0
	config := &pb.PoolConfig{
		MaxQueued:          fsm.MaxQueued,
		MaxQueuedPerClient: fsm.MaxQueued,
		Learn:              pb.Switch_SWITCH_ON,
		Steal:              pb.Switch_SWITCH_ON,
	}
	c, err := sim.New(config, sim.Observer{Ended: func(*fsm.Job) { ended++ }})
	if err != nil {
		return 0, err
	}
	for i := range 100 {
		if err := c.Connect(fmt.Sprint("w", i), 8, nil); err != nil {
			return 0, err
		}
	}
	random := rand.New(rand.NewPCG(1, 1))
	for i := range jobs {
		s := sim.Submission{
			Client: fmt.Sprint("c", i%7),
			Urgent: i%50 == 0,
			Takes:  sim.Takes{Cached: 20 * time.Second, Uncached: 2 * time.Minute},
		}
		if i%3 > 0 {
			s.Hint = fmt.Sprint("h", random.IntN(5000))
		}
		if _, err := c.Submit(s); err != nil {
			return 0, err
		}
		if err := c.Advance(time.Duration(random.IntN(150)) * time.Millisecond); err != nil {
			return 0, err
		}
	}
	for !c.Idle() && ctx.Err() == nil {
		if err := c.Advance(time.Hour); err != nil {
			return 0, err
		}
	}
	if ended != jobs && ctx.Err() == nil {
		return 0, fmt.Errorf("%d of %d simulated jobs ended", ended, jobs)
	}
	return ownCPUTime() - begun, context.Cause(ctx)
}
