//go:build linux

package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/sys/heapfloor"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/logship"
	"github.com/weirbuild/weir/workerd/session"
	"github.com/weirbuild/weir/workerd/spool"
)

// simWorker is a simulated worker that speaks the real session and log protocols. It finishes each
// job at once, or never if hold returns true.
type simWorker struct {
	name    string
	pool    string
	session *session.Session
	spool   *spool.Spool
	payload []byte // the log of each job
	hold    func(*pb.Grant) bool
	started func(*pb.Grant) // may be nil
	mayShip chan struct{}   // logs stay in the spool until this channel is closed

	granted atomic.Int64
	stopped atomic.Int64

	mu      sync.Mutex
	highest uint64                         // the highest lease granted; a lease is the number of one attempt at a job
	seen    map[uint64]bool                // the leases that were granted, since a grant may be repeated
	held    map[uint64]bool                // the leases of the jobs that hold keeps running
	results map[uint64]*pb.FinishedAttempt // by lease, until the cluster acknowledges them
	key     []byte                         // the worker's instance key
}

// simDials are enough to keep the CPUs busy with handshakes.
var simDials = session.NewDialLimit(64)

// largePoolGCPercent makes garbage collections rare in a process with thousands of simulated
// workers. Each collection stops them all for seconds, so that they miss their heartbeats. Real
// workers share no heap.
const largePoolGCPercent = 400

func newSimWorker(c capability.Capability, pool, name string, slots uint32, logBytes int) *simWorker {
	w := &simWorker{
		name:    name,
		pool:    pool,
		spool:   spool.Memory(1 << 30),
		payload: make([]byte, logBytes),
		key:     make([]byte, 32),
		hold:    func(*pb.Grant) bool { return false },
		mayShip: make(chan struct{}),
		seen:    map[uint64]bool{},
		held:    map[uint64]bool{},
		results: map[uint64]*pb.FinishedAttempt{},
	}
	for i := range w.payload {
		w.payload[i] = "weir\n"[i%5]
	}
	rand.Read(w.key)
	w.session = session.New(session.Config{
		Capability: c, Pool: pool, Name: name, InstanceKey: w.key, Slots: slots, Version: "bench", Level: fsm.FeatureLevel, Dials: simDials,
	}, w, hclog.NewNullLogger(), nil)
	return w
}

// run holds the session and ships logs until ctx ends.
func (w *simWorker) run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.session.Run(ctx) })
	g.Go(func() error {
		select {
		case <-w.mayShip:
		case <-ctx.Done():
			return nil
		}
		err := logship.Run(ctx, logship.Config{Dial: w.dialLogs, Spool: w.spool, Logger: hclog.NewNullLogger()})
		if ctx.Err() != nil {
			return nil
		}
		return err
	})
	return g.Wait()
}

func (w *simWorker) dialLogs(ctx context.Context) (logship.Stream, *pb.LogHello, error) {
	link, err := w.session.WaitLink(ctx)
	if err != nil {
		return nil, nil, err
	}
	ctx, conn, err := link.Dial(ctx)
	if err != nil {
		return nil, nil, err
	}
	s, err := pb.NewWorkerServiceClient(conn).ShipLogs(ctx)
	return s, &pb.LogHello{Pool: w.pool, Name: w.name, InstanceKey: w.key, Relay: link.Relay}, err
}

// Grants implements session.Host.
func (w *simWorker) Grants(grants []*pb.Grant) {
	done := make([]*pb.FinishedAttempt, 0, len(grants))
	for _, g := range grants {
		if f := w.acceptGrant(g); f != nil {
			done = append(done, f)
		}
	}
	if len(done) > 0 {
		w.session.Finished(done...)
	}
}

func (w *simWorker) acceptGrant(g *pb.Grant) *pb.FinishedAttempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[g.Lease] {
		return w.results[g.Lease]
	}
	w.seen[g.Lease] = true
	w.highest = max(w.highest, g.Lease)
	w.granted.Add(1)
	if w.started != nil {
		w.started(g)
	}
	log, err := w.spool.Create(spool.ID{Lease: g.Lease, Job: g.Job, Attempt: g.Attempt})
	if err == nil && w.hold(g) {
		w.held[g.Lease] = true
		return nil
	}
	if err == nil {
		_, err = log.Write(w.payload)
		_, finishErr := log.Finish()
		err = errors.Join(err, finishErr)
	}
	f := &pb.FinishedAttempt{Lease: g.Lease, Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}}
	if err != nil {
		f.Outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Message: err.Error()}
	}
	w.results[g.Lease] = f
	return f
}

// Running implements session.Host.
func (w *simWorker) Running() []*pb.RunningAttempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []*pb.RunningAttempt
	for lease := range w.held {
		all = append(all, &pb.RunningAttempt{Lease: lease})
	}
	return all
}

// HighestLease implements session.Host.
func (w *simWorker) HighestLease() uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.highest
}

// Status implements session.Host.
func (w *simWorker) Status() *pb.WorkerStatus { return &pb.WorkerStatus{Ready: true} }

// Results implements session.Host.
func (w *simWorker) Results() []*pb.FinishedAttempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Collect(maps.Values(w.results))
}

// Pruned implements session.Host.
func (w *simWorker) Pruned(int) []*pb.PrunedHint { return nil }

// PrunedAcks implements session.Host.
func (w *simWorker) PrunedAcks([]*pb.PrunedHint) {}

// Welcome implements session.Host.
func (w *simWorker) Welcome(*pb.Welcome) error { return nil }

// Stops implements session.Host.
func (w *simWorker) Stops(stops []*pb.Stop) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range stops {
		w.stopped.Add(1)
		delete(w.held, s.Lease)
	}
}

// FinishAcks implements session.Host.
func (w *simWorker) FinishAcks(acks []*pb.FinishAck) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range acks {
		delete(w.results, a.Lease)
	}
}

// incompleteLogs returns how many logs the cluster has not recorded as complete yet.
func (w *simWorker) incompleteLogs() int { return len(w.spool.Pending()) }

// WorkersConfig configures a process of simulated workers.
type WorkersConfig struct {
	Capability string
	Pool       string
	Workers    int
	Slots      uint32
	LogBytes   int
	Hold       bool // jobs never end, so there is no progress to report
}

// workersReport is the progress of a process of simulated workers.
type workersReport struct {
	Unix     int64 // nanoseconds
	Granted  int64
	Unsealed int // logs that the cluster has not recorded as complete yet
}

// RunWorkers is the main function of the process that simulates workers. It reports their progress
// until ctx ends.
func RunWorkers(ctx context.Context, cfg WorkersConfig) error {
	c, err := capability.Load(cfg.Capability)
	if err != nil {
		return err
	}
	heapfloor.EndDelay()
	g, ctx := errgroup.WithContext(ctx)
	if cfg.Hold {
		debug.SetGCPercent(largePoolGCPercent)
		requests := make(chan os.Signal, 1)
		signal.Notify(requests, syscall.SIGUSR1)
		defer signal.Stop(requests)
		g.Go(func() error { return collectGarbageOnRequest(ctx, requests) })
	}
	workers := make([]*simWorker, cfg.Workers)
	prefix := "sim"
	if cfg.Hold { // several processes with Hold share a pool, so their workers need distinct names
		prefix = fmt.Sprintf("sim%d-", os.Getpid())
	}
	for i := range workers {
		workers[i] = newSimWorker(c, cfg.Pool, fmt.Sprint(prefix, i+1), cfg.Slots, cfg.LogBytes)
		workers[i].hold = func(*pb.Grant) bool { return cfg.Hold }
		close(workers[i].mayShip)
		g.Go(func() error { return workers[i].run(ctx) })
	}
	if !cfg.Hold {
		g.Go(func() error { return reportProgress(ctx, workers) })
	}
	return g.Wait()
}

// collectGarbageOnRequest is the other end of child.collectGarbage.
func collectGarbageOnRequest(ctx context.Context, requests <-chan os.Signal) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-requests:
			runtime.GC()
			if err := printResult(struct{}{}); err != nil {
				return err
			}
		}
	}
}

func reportProgress(ctx context.Context, workers []*simWorker) error {
	tick := time.Tick(20 * time.Millisecond)
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-tick:
			r := workersReport{Unix: now.UnixNano()}
			for _, w := range workers {
				r.Granted += w.granted.Load()
				r.Unsealed += w.incompleteLogs()
			}
			if err := printResult(r); err != nil {
				return err
			}
		}
	}
}
