package leader

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// instantWorker is a worker that ends every job at once, and redials when its session
// breaks, as a real one does.
type instantWorker struct {
	c     *cluster
	hello *pb.WorkerHello
	flaky bool // breaks its session now and then
	seed  uint64

	mu       sync.Mutex
	highest  uint64
	unacked  map[uint64]bool // results that are not acknowledged
	started  map[uint64]bool
	problems []string
}

func (r *instantWorker) run(ctx context.Context) {
	for session := uint64(0); ctx.Err() == nil; session++ {
		h := &pb.WorkerHello{
			Pool: r.hello.Pool, Name: r.hello.Name, InstanceKey: r.hello.InstanceKey, Slots: r.hello.Slots,
			BootId: r.hello.BootId, Status: r.hello.Status,
		}
		r.mu.Lock()
		h.HighestLease = r.highest
		for lease := range r.unacked {
			h.Running = append(h.Running, &pb.RunningAttempt{Lease: lease})
		}
		s := &instantWorkerStream{instantWorker: r, up: make(chan *pb.WorkerMessage, 1<<12), random: rand.New(rand.NewPCG(r.seed, session))}
		s.ctx, s.cancel = context.WithCancel(ctx)
		for lease := range r.unacked {
			s.up <- finishedMessage(lease)
		}
		r.mu.Unlock()
		_ = r.c.leader.Serve(s, h, Caller{})
		s.cancel()
	}
}

func finishedMessage(leases ...uint64) *pb.WorkerMessage {
	m := &pb.WorkerMessage{}
	for _, lease := range leases {
		m.Finished = append(m.Finished, &pb.FinishedAttempt{Lease: lease, Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}})
	}
	return m
}

type instantWorkerStream struct {
	*instantWorker
	ctx    context.Context
	cancel context.CancelFunc
	up     chan *pb.WorkerMessage
	random *rand.Rand
}

func (s *instantWorkerStream) Context() context.Context { return s.ctx }

func (s *instantWorkerStream) Recv() (*pb.WorkerMessage, error) {
	if s.flaky && s.random.IntN(300) == 0 {
		s.cancel()
	}
	select {
	case m := <-s.up:
		return m, nil
	case <-s.ctx.Done():
		return nil, errHungUp
	}
}

func (s *instantWorkerStream) Send(m *pb.NodeMessage) error {
	if s.ctx.Err() != nil {
		return errHungUp
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range m.FinishAcks {
		if !a.Recorded {
			s.problems = append(s.problems, fmt.Sprintf("lease %d was fenced", a.Lease))
		}
		delete(s.unacked, a.Lease)
	}
	for _, stop := range m.Stops {
		if s.unacked[stop.Lease] && stop.Reason == pb.StopReason_STOP_FENCED {
			continue // The result was recorded, but its acknowledgement was lost.
		}
		s.problems = append(s.problems, fmt.Sprintf("lease %d was stopped", stop.Lease))
	}
	if len(m.Grants) == 0 {
		return nil
	}
	var done []uint64
	for _, g := range m.Grants {
		if s.started[g.Lease] {
			s.problems = append(s.problems, fmt.Sprintf("lease %d came twice", g.Lease))
		}
		s.highest, s.started[g.Lease], s.unacked[g.Lease] = max(s.highest, g.Lease), true, true
		done = append(done, g.Lease)
	}
	s.up <- finishedMessage(done...)
	return nil
}

func (c *cluster) startInstantWorkers(ctx context.Context, n int, slots uint32, restful bool) (all []*instantWorker, ended *sync.WaitGroup) {
	ended = &sync.WaitGroup{}
	for i := range n {
		r := &instantWorker{
			c:       c,
			hello:   workerHello(fmt.Sprint("w", i), slots),
			flaky:   restful,
			seed:    uint64(i),
			unacked: map[uint64]bool{},
			started: map[uint64]bool{},
		}
		all = append(all, r)
		ended.Go(func() { r.run(ctx) })
	}
	c.eventually("all robots are connected", func() bool {
		return c.term().countWorkers("p", 0).connected == len(all)
	})
	return all, ended
}

// submitMany submits jobs as the API does, inFlight at a time.
func (c *cluster) submitMany(jobs, inFlight int) {
	room := make(chan struct{}, inFlight)
	settled := c.store.Subscribe(fsm.JobSettled)
	defer settled.Close()
	var failed atomic.Int64
	go func() {
		for range jobs {
			room <- struct{}{}
			worker, release := c.leader.Suggest("p", "ci", new(pb.JobSpec), 0)
			c.store.ProposeAsync(submit(&pb.JobSpec{}, worker), func(r fsm.Result, err error) {
				release(r.Lease != 0)
				if err != nil {
					failed.Add(1)
				}
			})
		}
	}()
	deadline := time.After(4 * testTimeout)
	var events []fsm.Event
	for left := jobs; left > 0; {
		select {
		case <-settled.Ready():
		case <-deadline:
			c.t.Fatalf("%d of %d jobs are not settled, %d submits failed", left, jobs, failed.Load())
		}
		events, _ = settled.Take(events)
		for range events {
			testenv.Receive(c.t, room)
		}
		left -= len(events)
	}
}

// Under load, with workers that keep losing their sessions, every job finishes in exactly one attempt
// and no slot leaks.
func TestLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, Config{LeaseTTL: time.Minute, Election: time.Millisecond, ReconnectMax: time.Millisecond})
	ctx, cancel := context.WithCancel(t.Context())
	robots, ended := c.startInstantWorkers(ctx, 6, 4, true)
	const jobs = 3000
	c.submitMany(jobs, 100)
	for id := range fsm.JobID(jobs) {
		if j := c.job(id + 1); len(j.Attempts) != 1 || j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("job %d: %d attempts, %v", j.ID, len(j.Attempts), j.Outcome)
		}
	}
	c.eventually("all slots are free", func() bool {
		now := c.term().countWorkers("p", 0)
		return now.connected == 6 && now.free == 24
	})
	cancel()
	ended.Wait()
	for _, r := range robots {
		for _, p := range r.problems {
			t.Errorf("worker %s: %s", r.hello.Name, p)
		}
	}
}

// BenchmarkLifecycles measures job lifecycles per second through the leader and a Raft log with fsync.
// The node's commit rate is the limit.
func BenchmarkLifecycles(b *testing.B) {
	c := newCluster(b, Config{LeaseTTL: time.Minute, Election: time.Millisecond, ReconnectMax: time.Millisecond})
	c.mustPropose(&pb.Command{Op: &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: "p", Config: &pb.PoolConfig{KeepJobs: 10_000_000}}}})
	ctx, cancel := context.WithCancel(b.Context())
	_, ended := c.startInstantWorkers(ctx, 16, 128, false)
	b.ResetTimer()
	b.ReportAllocs()
	c.submitMany(b.N, 1024)
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "jobs/s")
	cancel()
	ended.Wait()
}
