//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// submitBytes is about the size of a small job's submit in the Raft log.
const submitBytes = 220

// startedJobs receives the id of each job when its grant reaches a worker.
type startedJobs struct{ ch chan uint64 }

func (s startedJobs) recordStart(g *pb.Grant) {
	select {
	case s.ch <- g.Job:
	default:
	}
}

// awaitStart returns once the job has started.
func (s startedJobs) awaitStart(ctx context.Context, job uint64) error {
	for {
		select {
		case j := <-s.ch:
			if j >= job {
				return nil
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// startLocalWorkers runs simulated workers in this process, so that submit and start use one clock.
func (bc *benchCluster) startLocalWorkers(
	ctx context.Context,
	n int,
	hold func(*pb.Grant) bool,
) (startedJobs, []*simWorker, func() error, error) {
	c, err := capability.Load(bc.workerCap)
	if err != nil {
		return startedJobs{}, nil, nil, err
	}
	s := startedJobs{make(chan uint64, 4096)}
	ctx, cancel := context.WithCancel(ctx)
	g, gctx := errgroup.WithContext(ctx)
	var all []*simWorker
	for i := range n {
		w := newSimWorker(c, poolName, fmt.Sprintf("here%d", i+1), 64, 64)
		w.started = s.recordStart
		w.hold = hold
		close(w.mayShip)
		all = append(all, w)
		g.Go(func() error { return w.run(gctx) })
	}
	stop := func() error { cancel(); return g.Wait() }
	if err := bc.waitWorkers(ctx, int32(n)); err != nil {
		return s, all, stop, errors.Join(err, stop())
	}
	return s, all, stop, nil
}

// measureLatency measures the time from submit to start, one job at a time. The baseline is one
// Raft commit of a command as large as a submit, on a cluster of raw nodes (see RunNode). The two
// measurements alternate, so that both find their processes equally warm.
func (b *bench) measureLatency(ctx context.Context) error {
	for _, store := range b.logStores() {
		if err := b.withRetries(ctx, func() error { return b.measureStoreLatency(ctx, store) }); err != nil {
			return fmt.Errorf("%s: %w", store, err)
		}
	}
	return nil
}

func (b *bench) measureStoreLatency(ctx context.Context, store string) (err error) {
	raw, err := b.startRawCluster(ctx, "latency-limit-"+store, store, "empty", "local")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()
	leader, err := dialRawLeader(ctx, raw)
	if err != nil {
		return err
	}
	defer leader.Close()
	r, err := b.startCluster(ctx, "latency-"+store, local.Config{LogStore: store}, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	start, stop, err := r.newStartTimer(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	apply, err := leader.newApplyTimer(ctx, submitBytes)
	if err != nil {
		return err
	}
	var got, limit sample
	for range b.fullOrQuick(500, 100) {
		g, err := start()
		if err != nil {
			return err
		}
		l, err := apply()
		if err != nil {
			return fmt.Errorf("one raw apply: %w", err)
		}
		got = append(got, g)
		limit = append(limit, l)
	}
	b.printFigure(atMostOf("submit to start, "+store+", p50", got.quantile(0.5), limit.quantile(0.5), 1.5,
		fmt.Sprintf("p99 %s; one raw apply: %s", formatDuration(got.quantile(0.99)), formatDuration(limit.quantile(0.99)))))
	return nil
}

// newStartTimer returns a function that times one job from submit to start, then waits until the
// cluster is idle again.
func (bc *benchCluster) newStartTimer(ctx context.Context) (start func() (time.Duration, error), stop func() error, err error) {
	started, workers, end, err := bc.startLocalWorkers(ctx, 2, func(*pb.Grant) bool { return false })
	if err != nil {
		return nil, nil, err
	}
	cl, err := bc.leaderClient(ctx)
	if err != nil {
		return nil, nil, errors.Join(err, end())
	}
	start = func() (time.Duration, error) {
		began := time.Now()
		reply, err := cl.Submit(ctx, trueJob())
		if err != nil {
			return 0, err
		}
		if err := started.awaitStart(ctx, reply.Job); err != nil {
			return 0, err
		}
		took := time.Since(began)
		return took, waitIdle(ctx, workers)
	}
	return start, func() error { return errors.Join(cl.Close(), end()) }, nil
}

// waitIdle waits until the cluster has recorded all results and all logs are complete, so that the
// next job finds the cluster idle.
func waitIdle(ctx context.Context, workers []*simWorker) error {
	return pollUntil(ctx, "the last job's log to be complete", func() (bool, error) {
		for _, w := range workers {
			if w.incompleteLogs() > 0 || len(w.Results()) > 0 {
				return false, nil
			}
		}
		return true, nil
	})
}

// leaderClient returns a client that dials the leader first.
func (bc *benchCluster) leaderClient(ctx context.Context) (*client.Client, error) {
	leader, err := bc.Leader(ctx, bc.admin)
	if err != nil {
		return nil, err
	}
	addrs := []string{leader.Address}
	for _, a := range bc.Addresses() {
		if a != leader.Address {
			addrs = append(addrs, a)
		}
	}
	c, err := capability.New(bc.submit.Token(), addrs, bc.submit.Pins())
	if err != nil {
		return nil, err
	}
	return client.New(c, client.Options{RetryFor: time.Minute})
}

func trueJob() *pb.SubmitRequest {
	return &pb.SubmitRequest{
		Pool: poolName,
		Spec: &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"/bin/true"}}}},
	}
}
