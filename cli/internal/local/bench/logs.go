//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/pb/benchpb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/workerd/spool"
)

// measureLogs measures the throughput of a log from a worker's spool through the leader to a client
// that follows it. The baseline is a plain gRPC stream of the same size. The two measurements
// alternate.
func (b *bench) measureLogs(ctx context.Context) error {
	return b.withRetries(ctx, func() error { return b.measureLogsOnce(ctx) })
}

func (b *bench) measureLogsOnce(ctx context.Context) (err error) {
	r, err := b.startCluster(ctx, "logs", local.Config{}, &pb.PoolConfig{LogLimitBytes: 1 << 30})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	raw, err := b.startRawCluster(ctx, "logs-limit", raftnode.DefaultLogStore, "empty", "default")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()
	leader, err := dialRawLeader(ctx, raw)
	if err != nil {
		return err
	}
	defer leader.Close()
	cl, err := r.Client(r.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	size := int64(b.fullOrQuick(128, 32)) << 20
	got, limit, err := r.compareLogThroughput(ctx, cl, leader, "build", newBuildLog(), size, b.fullOrQuick(warmUpLogs, 0), b.fullOrQuick(5, 1))
	if err != nil {
		return err
	}
	b.printFullSizeFigure(shareOf("a log to its follower", got, limit, " MB/s", 0.5,
		"limit: a plain gRPC stream of the same bytes, without storing them"))
	if got, limit, err = r.compareLogThroughput(ctx, cl, leader, "noise", newNoise(), size, 0, b.fullOrQuick(3, 1)); err != nil {
		return err
	}
	b.printFigure(plainFigure("one that hardly packs",
		got, " MB/s", fmt.Sprintf("%.0f MB/s", got), fmt.Sprintf("limit: %.0f MB/s by a plain stream", limit)))
	return nil
}

// warmUpLogs is the number of logs that are sent before measuring starts, while the nodes' heaps
// are still growing.
const warmUpLogs = 6

// compareLogThroughput alternately sends a build log filled from text and a plain gRPC stream, and
// returns the median rate of each in MB/s. The first warm rounds are not counted.
func (bc *benchCluster) compareLogThroughput(
	ctx context.Context, cl *client.Client, limiter *rawLeader, kind string, text io.Reader, size int64, warm, turns int,
) (got, limit float64, err error) {
	var all, limits []float64
	for i := range warm + turns {
		g, err := bc.logThroughput(ctx, cl, fmt.Sprintf("%s-%d", kind, i+1), text, size)
		if err != nil {
			return 0, 0, err
		}
		l, err := measurePlainStream(ctx, limiter, size)
		if err != nil {
			return 0, 0, fmt.Errorf("a plain stream: %w", err)
		}
		if i >= warm {
			all = append(all, g)
			limits = append(limits, l)
		}
	}
	slices.Sort(all)
	slices.Sort(limits)
	return all[turns/2], limits[turns/2], nil
}

// logThroughput returns the rate in MB/s at which one job's log reaches a client. It starts a
// simulated worker with the given name to send the log.
func (bc *benchCluster) logThroughput(
	ctx context.Context,
	cl *client.Client,
	name string,
	text io.Reader,
	size int64,
) (rate float64, err error) {
	c, err := capability.Load(bc.workerCap)
	if err != nil {
		return 0, err
	}
	s := startedJobs{make(chan uint64, 1)}
	w := newSimWorker(c, poolName, name, 1, 0)
	w.started = s.recordStart
	w.hold = isHeldJob
	if w.spool, err = spool.Open(filepath.Join(bc.Dir, name), 2*size); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithCancel(ctx)
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return w.run(ctx) })
	defer func() { cancel(); err = errors.Join(err, g.Wait(), w.spool.Close()) }()
	job, err := submitHeld(ctx, cl)
	if err != nil {
		return 0, err
	}
	if err := s.awaitStart(ctx, job); err != nil {
		return 0, err
	}
	lease, err := heldLease(w)
	if err != nil {
		return 0, err
	}
	if err := writeLog(w.spool, lease, text, size); err != nil {
		return 0, err
	}
	began := time.Now()
	close(w.mayShip)
	w.finishHeldJob(lease)
	var read int64
	err = cl.Tail(ctx, &pb.ReadLogRequest{Job: job, Attempt: 1, Follow: true}, func(d *pb.LogData) error {
		read += int64(len(d.Data))
		return nil
	})
	took := time.Since(began)
	if err == nil && read != size {
		err = fmt.Errorf("the follower read %d of %d bytes", read, size)
	}
	return float64(read) / 1e6 / took.Seconds(), err
}

// writeLog writes size bytes of text to the spooled log of a lease, and finishes the log. The
// simulated worker must already have opened the log.
func writeLog(to *spool.Spool, lease uint64, text io.Reader, size int64) error {
	log, ok := to.Get(lease)
	if !ok {
		return fmt.Errorf("the simulated worker has no log for lease %d", lease)
	}
	for chunk := make([]byte, 64<<10); size > 0; size -= int64(len(chunk)) {
		if _, err := io.ReadFull(text, chunk); err != nil {
			return err
		}
		if _, err := log.Write(chunk); err != nil {
			return err
		}
	}
	_, err := log.Finish()
	return err
}

func heldLease(w *simWorker) (uint64, error) {
	for _, a := range w.Running() {
		return a.Lease, nil
	}
	return 0, errors.New("the simulated worker holds no lease")
}

// finishHeldJob reports success for a job that the worker has kept running.
func (w *simWorker) finishHeldJob(lease uint64) {
	f := &pb.FinishedAttempt{Lease: lease, Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}}
	w.mu.Lock()
	delete(w.held, lease)
	w.results[lease] = f
	w.mu.Unlock()
	w.session.Finished(f)
}

func measurePlainStream(ctx context.Context, from *rawLeader, size int64) (rate float64, err error) {
	began := time.Now()
	stream, err := benchpb.NewBenchClient(from).Bytes(ctx, &benchpb.BytesRequest{Bytes: size})
	if err != nil {
		return 0, err
	}
	for read := int64(0); read < size; {
		chunk, err := stream.Recv()
		if err != nil {
			return 0, err
		}
		read += int64(len(chunk.Data))
	}
	return float64(size) / 1e6 / time.Since(began).Seconds(), nil
}
