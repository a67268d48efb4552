//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/pb/benchpb"
	"github.com/weirbuild/weir/raftnode"
)

// measureQueue measures the real state machine with a million jobs, first queued and then finished.
// It runs on three raw nodes, which have no scheduler service.
func (b *bench) measureQueue(ctx context.Context) error {
	stores := b.Stores
	if len(stores) == 0 {
		stores = []string{raftnode.DefaultLogStore}
	}
	for _, store := range stores {
		prefix := ""
		if len(stores) > 1 {
			prefix = store + ": "
		}
		if err := b.withRetries(ctx, func() error { return b.measureStoreQueue(ctx, store, prefix) }); err != nil {
			return fmt.Errorf("%s: %w", store, err)
		}
	}
	return nil
}

// measureStoreQueue measures one log store. The names of its figures begin with prefix.
func (b *bench) measureStoreQueue(ctx context.Context, store, prefix string) (err error) {
	// The long timeouts of the wan profile avoid elections, which are not measured here.
	raw, err := b.startRawCluster(ctx, "queue-"+store, store, "fsm", "wan")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, raw.Close()) }()
	leader, err := dialRawLeader(ctx, raw)
	if err != nil {
		return err
	}
	defer leader.Close()
	p, err := newProposer(ctx, leader)
	if err != nil {
		return err
	}
	jobs := b.fullOrQuick(1_000_000, 100_000)
	if err := b.measureQueueMemory(ctx, prefix, leader, p, jobs); err != nil {
		return err
	}
	quiet, err := p.submitSteadily(ctx, closeAfter(ctx, time.Duration(b.fullOrQuick(15, 5))*time.Second))
	if err != nil {
		return err
	}
	if err := b.measureSnapshotPause(ctx, prefix, raw, p, quiet); err != nil {
		return err
	}
	if err := b.measureRestart(ctx, prefix, raw); err != nil {
		return err
	}
	return b.measureTrim(ctx, prefix, p)
}

// measureQueueMemory queues the jobs and prints the memory that each takes.
func (b *bench) measureQueueMemory(ctx context.Context, prefix string, leader *rawLeader, p *proposer, jobs int) error {
	before, err := leader.heapBytes(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := p.queueJobs(ctx, jobs); err != nil {
		return err
	}
	took := time.Since(began)
	after, err := leader.heapBytes(ctx)
	if err != nil {
		return err
	}
	b.printFigure(atMostNumber(prefix+"a queued job in the state", (after-before)/float64(jobs), 1024, " B",
		fmt.Sprintf("%d jobs, queued in %s; the heap grew to %.0f MB", jobs, formatDuration(took), after/(1<<20))))
	return nil
}

// closeAfter returns a channel that closes after a time.
func closeAfter(ctx context.Context, d time.Duration) <-chan struct{} {
	ctx, cancel := context.WithTimeout(ctx, d)
	context.AfterFunc(ctx, cancel)
	return ctx.Done()
}

// measureSnapshotPause compares the p99 of commits with and without snapshots. The nodes write
// their snapshots one after the other.
func (b *bench) measureSnapshotPause(ctx context.Context, prefix string, raw *local.Cluster, p *proposer, quiet sample) error {
	done := make(chan struct{})
	var took []time.Duration
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		defer close(done)
		took, err = takeSnapshots(gctx, raw)
		return err
	})
	during, err := p.submitSteadily(ctx, done)
	if err := errors.Join(err, g.Wait()); err != nil {
		return err
	}
	size, err := snapshotBytes(raw.Nodes[0])
	if err != nil {
		return err
	}
	b.printFigure(atMostOf(prefix+"commit p99 during snapshots", during.quantile(0.99), quiet.quantile(0.99), 2,
		fmt.Sprintf("at 500/s; worst %s, without snapshots %s", formatDuration(during.max()), formatDuration(quiet.max()))))
	b.printFigure(plainFigure(prefix+"a snapshot",
		float64(size), " B", fmt.Sprintf("%.0f MB", float64(size)/1e6), fmt.Sprintf("written, paced, in %v", took)))
	return nil
}

func takeSnapshots(ctx context.Context, raw *local.Cluster) (took []time.Duration, err error) {
	for _, n := range raw.Nodes {
		conn, err := dialRaw(n)
		if err != nil {
			return nil, err
		}
		r, err := benchpb.NewBenchClient(conn).Snapshot(ctx, &benchpb.SnapshotRequest{})
		conn.Close()
		if err != nil {
			return nil, err
		}
		took = append(took, (time.Duration(r.Micros) * time.Microsecond).Round(100*time.Millisecond))
	}
	return took, nil
}

// snapshotBytes is the size of a node's newest snapshot.
func snapshotBytes(n *local.Node) (size int64, err error) {
	files, err := filepath.Glob(filepath.Join(n.DataDir(), "snapshots", "*", "state.bin"))
	if err != nil || len(files) == 0 {
		return 0, fmt.Errorf("find the snapshots of %s: %d of them, %w", n.Name, len(files), err)
	}
	for _, f := range files {
		info, err := os.Stat(f)
		if err != nil {
			return 0, err
		}
		size = max(size, info.Size())
	}
	return size, nil
}

// measureRestart measures how long a follower takes from its start until it has the state again.
func (b *bench) measureRestart(ctx context.Context, prefix string, raw *local.Cluster) error {
	leader, err := dialRawLeader(ctx, raw)
	if err != nil {
		return err
	}
	defer leader.Close()
	i := 0
	if leader.address == raw.Nodes[0].Address {
		i = 1
	}
	n := raw.Nodes[i]
	if err := n.Process.Stop(); err != nil {
		return err
	}
	began := time.Now()
	if err := raw.StartNode(i); err != nil {
		return err
	}
	again, err := dialRaw(n)
	if err != nil {
		return err
	}
	defer again.Close()
	err = pollUntil(ctx, "the restarted node", func() (bool, error) {
		again.ResetConnectBackoff()
		s, err := pb.NewMembershipClient(again).Status(ctx, &pb.StatusRequest{})
		return s.GetReady(), err
	})
	took := time.Since(began)
	b.printFigure(plainFigure(prefix+"a node's restart from disk", took.Seconds(), "s", formatDuration(took),
		"until it has the state and follows the leader"))
	return err
}

// measureTrim finishes all jobs and trims the pool to 100 of them, while other commits continue.
func (b *bench) measureTrim(ctx context.Context, prefix string, p *proposer) error {
	jobs := p.jobs
	if err := p.cancelAllJobs(ctx); err != nil {
		return err
	}
	done := make(chan struct{})
	g, gctx := errgroup.WithContext(ctx)
	began := time.Now()
	g.Go(func() error {
		defer close(done)
		return p.trimFinishedJobs(gctx, jobs)
	})
	during, err := p.submitSteadily(ctx, done)
	if err := errors.Join(err, g.Wait()); err != nil {
		return err
	}
	b.printFigure(atMost(prefix+"worst commit while jobs are trimmed", during.max(), 100*time.Millisecond,
		fmt.Sprintf("%d jobs in %s; at 500/s, p99 %s", jobs-100, formatDuration(time.Since(began)), formatDuration(during.quantile(0.99)))))
	return nil
}
