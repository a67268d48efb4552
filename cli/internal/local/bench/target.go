//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// target is a cluster under load from processes that simulate clients and workers. It is either the
// real cluster or the baseline cluster.
type target struct {
	b               *bench
	cluster         *local.Cluster
	close           func() error
	workers         *child
	submitCap       string                                      // path of the capability file
	committedTotals func(context.Context) (commitTotals, error) // returns what the cluster has committed so far

	granted int64 // jobs granted to the workers in all runs so far
}

// throughput is the result of a run.
type throughput struct {
	rate     float64
	p50, p99 time.Duration
	perJob   commitTotals
	cost     cpuUsage
}

func (b *bench) realTarget(ctx context.Context, name, store string) (*target, error) {
	r, err := b.startCluster(ctx, name, local.Config{LogStore: store, Profile: "default"}, &pb.PoolConfig{KeepJobs: 1_000_000})
	if err != nil {
		return nil, err
	}
	t := &target{
		b: b, cluster: r.Cluster, close: r.close, submitCap: r.submitCap,
		committedTotals: func(ctx context.Context) (commitTotals, error) { return committedBy(ctx, r.Cluster) },
	}
	if err := t.startWorkers(ctx, r.workerCap); err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	if err := r.waitWorkers(ctx, simWorkers); err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	return t, nil
}

// bareTarget starts the baseline cluster. It handles the same commands and messages as the real
// cluster, without the scheduler's logic (see bare.go).
func (b *bench) bareTarget(ctx context.Context, name, store string) (*target, error) {
	raw, err := b.startRawCluster(ctx, name, store, "empty", "default")
	if err != nil {
		return nil, err
	}
	t := &target{b: b, cluster: raw, close: raw.Close, submitCap: filepath.Join(raw.Dir, "any.cap")}
	leader, err := dialRawLeader(ctx, raw)
	if err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	t.close = func() error { return errors.Join(leader.Close(), raw.Close()) }
	t.committedTotals = leader.committedTotals
	anything, err := capability.New(capability.NewToken(), []string{leader.address}, leader.pins)
	if err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	if err := anything.Save(t.submitCap); err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	if err := t.startWorkers(ctx, t.submitCap); err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	err = pollUntil(ctx, "the limit's workers", func() (bool, error) {
		r, err := leader.leaderStatus(ctx)
		return r.GetWorkers() == simWorkers, err
	})
	if err != nil {
		return nil, errors.Join(err, t.shutDown())
	}
	return t, nil
}

func (t *target) startWorkers(ctx context.Context, workerCap string) (err error) {
	t.workers, err = t.b.startChild(ctx, "sim-workers", "--connect", workerCap, "--pool", poolName,
		"--workers", strconv.Itoa(simWorkers), "--slots", strconv.Itoa(simSlots), "--log-bytes", strconv.Itoa(simLogBytes))
	return err
}

// shutDown stops the workers and the cluster.
func (t *target) shutDown() error {
	if t.workers != nil {
		t.workers.stop()
	}
	return t.close()
}

// run runs jobs on the cluster, until all their logs are complete.
func (t *target) run(ctx context.Context, inFlight, jobs int) (got throughput, err error) {
	before, err := t.committedTotals(ctx)
	if err != nil {
		return got, err
	}
	spent := startCPUUsage(t.cluster)
	spent.addProcess("workers", t.workers.cmd.Process.Pid)
	clients, err := t.b.startChild(ctx, "sim-clients", "--connect", t.submitCap, "--pool", poolName,
		"--jobs", strconv.Itoa(jobs), "--in-flight", strconv.Itoa(inFlight))
	if err != nil {
		return got, err
	}
	defer clients.stop()
	spent.addProcess("clients", clients.cmd.Process.Pid)
	if got, err = t.awaitCompleteLogs(clients, jobs); err != nil {
		return got, err
	}
	got.cost = spent.perJob(jobs)
	after, err := t.committedTotals(ctx)
	got.perJob = after.minus(before).perJob(jobs)
	return got, err
}

// awaitCompleteLogs waits until all jobs have finished and all logs are complete.
func (t *target) awaitCompleteLogs(clients *child, jobs int) (got throughput, err error) {
	var submitted clientsReport
	if err := clients.readResult(&submitted); err != nil {
		return got, err
	}
	if submitted.Failed > 0 {
		return got, fmt.Errorf("%d of %d jobs did not succeed", submitted.Failed, submitted.Jobs)
	}
	t.granted += int64(jobs)
	var w workersReport
	for w.Granted < t.granted || w.Unsealed > 0 {
		if err := t.workers.readResult(&w); err != nil {
			return got, err
		}
	}
	if w.Granted > t.granted {
		return got, fmt.Errorf("%d jobs made %d attempts", t.granted, w.Granted)
	}
	took := time.Duration(max(w.Unix, submitted.End) - submitted.Begin)
	return throughput{rate: float64(jobs) / took.Seconds(), p50: submitted.P50, p99: submitted.P99}, nil
}

// commitTotals counts the commands that a cluster has committed, and their bytes.
type commitTotals struct{ commands, bytes float64 }

func (t commitTotals) minus(o commitTotals) commitTotals {
	return commitTotals{t.commands - o.commands, t.bytes - o.bytes}
}

func (t commitTotals) perJob(jobs int) commitTotals {
	return commitTotals{t.commands / float64(jobs), t.bytes / float64(jobs)}
}

// isCloseTo reports whether two runs committed the same number of commands and bytes, within 5 %.
func (t commitTotals) isCloseTo(o commitTotals) bool {
	near := func(a, b float64) bool { return math.Abs(a-b) <= max(a, b)/20 }
	return near(t.commands, o.commands) && near(t.bytes, o.bytes)
}

func (t commitTotals) String() string {
	return fmt.Sprintf("%.2f commands of %.0f bytes", t.commands, t.bytes/max(t.commands, 1))
}
