//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// measureSizing measures a leader with many workers and a long queue.
func (b *bench) measureSizing(ctx context.Context) error {
	for _, workers := range b.Workers {
		if err := b.measureWorkerCount(ctx, workers); err != nil {
			return fmt.Errorf("%d workers: %w", workers, err)
		}
	}
	return nil
}

// queuePool has no workers, so its jobs stay queued.
const queuePool = "queue"

// smallPool is the largest number of workers that open their spare connections without spreading them over time.
const smallPool = 100

// workersPerProcess keeps a process below 20,000 open files: each worker has a connection to each node.
const workersPerProcess = 5000

// measureWorkerCount connects n simulated workers to a new cluster. It measures the nodes when idle and with a
// long queue, and then two failovers. No other election may happen, and no running job may be lost.
//
// Besides its connection to the leader, a worker keeps spare connections to the other nodes.
func (b *bench) measureWorkerCount(ctx context.Context, n int) (err error) {
	profile := "default"
	if n > 2000 { // as docs/operate/sizing.md advises
		profile = "wan"
	}
	r, err := b.startCluster(ctx, "sizing", local.Config{Profile: profile}, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	name := fmt.Sprintf("%d workers", n)
	term := r.highestTerm(ctx)
	began := time.Now()
	var processes []*child
	for left := n; left > 0; left -= workersPerProcess {
		count := fmt.Sprint(min(left, workersPerProcess))
		// Real workers have machines of their own, and cannot keep a leader from its Raft heartbeats.
		workers, err := b.startNiceChild(ctx, "sim-workers", "--connect", r.workerCap, "--pool", poolName, "--workers", count, "--hold")
		if err != nil {
			return err
		}
		defer workers.stop()
		processes = append(processes, workers)
	}
	if err := b.measureConnectTime(ctx, r, n, name+" start at once", name+" start, 99 %", began); err != nil {
		return err
	}
	if err := b.awaitSpareConns(ctx, r, n, began); err != nil {
		return err
	}
	if err := b.measureNodeUsage(ctx, r, name+", idle", "a follower, idle"); err != nil {
		return err
	}

	// Fill a queue that no worker serves, and start one job for every ten workers. Those jobs never end.
	jobs := b.fullOrQuick(100_000, 500)
	_, err = r.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: queuePool, Config: &pb.PoolConfig{MaxQueued: 1_000_000}})
	if err != nil {
		return err
	}
	if err := errors.Join(r.enqueueJobs(ctx, queuePool, jobs), r.enqueueJobs(ctx, poolName, n/10)); err != nil {
		return err
	}
	if err := b.measureNodeUsage(ctx, r, fmt.Sprintf("and %d jobs", jobs), "a follower with jobs"); err != nil {
		return err
	}
	if err := b.measureListings(ctx, r, uint64(jobs)); err != nil {
		return err
	}
	elections := r.highestTerm(ctx) - term
	later, err := b.measureFailovers(ctx, r, n, processes)
	if err != nil {
		return err
	}
	b.printFigure(atMostNumber("false elections", float64(elections+later), 0, "", ""))
	return b.countLostLeases(ctx, r, n/10)
}

// measureFailovers kills the leader, restarts that node, and then freezes the new leader. It
// returns the number of elections beyond those that the two failovers need.
func (b *bench) measureFailovers(ctx context.Context, r *benchCluster, workers int, processes []*child) (elections int, err error) {
	if err := collectGarbage(processes); err != nil {
		return 0, err
	}
	killed, term, err := b.measureReconnect(ctx, r, workers, "killed", syscall.SIGKILL)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := r.StartNode(slices.Index(r.Nodes, killed)); err != nil {
		return 0, err
	}
	err = pollUntil(ctx, "the killed node to be ready again", func() (bool, error) {
		return !slices.ContainsFunc(r.admin.Survey(ctx), func(n client.NodeReport) bool { return !n.Status.GetReady() }), nil
	})
	if err != nil {
		return 0, err
	}
	if err := b.awaitSpareConns(ctx, r, workers, began); err != nil {
		return 0, err
	}
	if err := collectGarbage(processes); err != nil {
		return 0, err
	}
	elections = r.highestTerm(ctx) - term
	_, term, err = b.measureReconnect(ctx, r, workers, "frozen", syscall.SIGSTOP)
	return elections + r.highestTerm(ctx) - term, err
}

// collectGarbage makes the simulated workers collect their garbage now, so that they need not do so
// during a failover. See largePoolGCPercent.
func collectGarbage(processes []*child) error {
	for _, process := range processes {
		if err := process.collectGarbage(); err != nil {
			return err
		}
	}
	return nil
}

// measureReconnect sends the leader a signal and waits until the workers have reconnected. It
// returns the old leader, whose process has then ended, and the new leader's term.
func (b *bench) measureReconnect(
	ctx context.Context,
	r *benchCluster,
	workers int,
	how string,
	signal syscall.Signal,
) (*local.Node, int, error) {
	old, err := r.Leader(ctx, r.admin)
	if err != nil {
		return nil, 0, err
	}
	survivors := *r // a client for the other nodes only, since a frozen node would delay each query
	others := slices.DeleteFunc(r.Addresses(), func(addr string) bool { return addr == old.Address })
	admin, err := r.Admin.At(others, r.Admin.Pins())
	if err != nil {
		return nil, 0, err
	}
	if survivors.admin, err = r.Client(admin, client.Options{RetryFor: 30 * time.Second, FixedAddresses: true}); err != nil {
		return nil, 0, err
	}
	defer survivors.admin.Close()
	survivors.highestTerm(ctx) // connect now, before the reconnecting workers make the nodes busy

	began := time.Now()
	if err := old.Process.Signal(signal); err != nil {
		return nil, 0, err
	}
	defer old.Process.Kill()
	if _, err := r.Leader(ctx, survivors.admin); err != nil {
		return nil, 0, err
	}
	b.printNote("a new leader after %s", formatDuration(time.Since(began)))
	term := survivors.highestTerm(ctx)
	return old, term, b.measureConnectTime(ctx, &survivors, workers, "leader "+how+" to all back", "leader "+how+" to 99 % back", began)
}

// measureConnectTime waits for n workers to connect. It prints the time until 99 % were connected,
// and the time until all were.
func (b *bench) measureConnectTime(ctx context.Context, r *benchCluster, n int, nameOfAll, nameOfNearlyAll string, began time.Time) error {
	for hasNearlyAll := false; ; {
		p, err := r.admin.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: poolName})
		connected := int(p.GetWorkersConnected())
		took := time.Since(began)
		if !hasNearlyAll && 100*connected >= 99*n {
			hasNearlyAll = true
			b.printFigure(plainFigure(nameOfNearlyAll, took.Seconds(), "s", formatDuration(took), ""))
		}
		if connected == n {
			b.printFigure(plainFigure(nameOfAll, took.Seconds(), "s", formatDuration(took), ""))
			return nil
		}
		if took > 3*time.Minute {
			return errors.Join(fmt.Errorf("only %d are connected after %s, in term %d", connected, formatDuration(took), r.highestTerm(ctx)), err)
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// awaitSpareConns waits until the workers of a large pool have opened their spare connections to
// every node, after which the pool is idle. It checks by counting the nodes' open files, and gives
// up after a minute.
func (b *bench) awaitSpareConns(ctx context.Context, r *benchCluster, workers int, began time.Time) error {
	if workers <= smallPool {
		return nil
	}
	var fewest int
	for until := time.Now().Add(time.Minute); time.Now().Before(until); {
		fewest = workers
		for _, n := range r.Nodes {
			files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.Process.Pid()))
			if err != nil {
				return err
			}
			fewest = min(fewest, len(files))
		}
		if fewest == workers {
			b.printNote("connected to every node after %s", formatDuration(time.Since(began)))
			return nil
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
	b.printNote("at least %d workers are not connected to every node yet", workers-fewest)
	return nil
}

// measureNodeUsage shows the CPU time and memory of the leader, and of a follower, which holds the spare connections.
func (b *bench) measureNodeUsage(ctx context.Context, r *benchCluster, name, followerName string) error {
	leader, err := r.Leader(ctx, r.admin)
	if err != nil {
		return err
	}
	follower := r.Nodes[(slices.Index(r.Nodes, leader)+1)%len(r.Nodes)].Process.Pid()
	before, err := cpuTime(follower)
	if err != nil {
		return err
	}
	watch := time.Duration(b.fullOrQuick(15, 3)) * time.Second
	leaderCPU, err := busiestNodeCPU(ctx, r, watch)
	if err != nil {
		return err
	}
	after, err := cpuTime(follower)
	if err != nil {
		return err
	}
	followerCPU := 100 * (after - before).Seconds() / watch.Seconds()
	return errors.Join(b.printUsage(name, leader.Process.Pid(), leaderCPU), b.printUsage(followerName, follower, followerCPU))
}

func (b *bench) printUsage(name string, pid int, cpu float64) error {
	mb, err := residentMB(pid)
	if err != nil {
		return err
	}
	b.printFigure(plainFigure(name+", processor", cpu, " %", formatNumber(cpu)+" %", ""))
	b.printFigure(plainFigure(name+", resident", mb, " MB", formatNumber(mb)+" MB", ""))
	return nil
}

// enqueueJobs submits jobs through the API.
func (bc *benchCluster) enqueueJobs(ctx context.Context, pool string, jobs int) error {
	if jobs == 0 {
		return nil
	}
	cl, err := bc.Client(bc.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	return newSimClient(ClientsConfig{Pool: pool, Jobs: jobs, InFlight: 256, Queue: true}).run(ctx, cl)
}

// measureListings times the commands that list something, each in a separate process.
func (b *bench) measureListings(ctx context.Context, r *benchCluster, lastQueued uint64) error {
	for _, command := range []string{
		"status", "pool list", "pool show " + poolName, "pool show " + queuePool, "worker list", "client list",
		"jobs", "jobs --state failed", fmt.Sprint("job explain ", lastQueued), "audit",
	} {
		args := slices.Concat(strings.Fields(command), []string{"--connect", filepath.Join(r.Dir, "admin.cap")})
		var took sample
		for range 3 {
			var began time.Time
			err := pollUntil(ctx, "weir "+command+" to succeed", func() (bool, error) {
				// weir status fails while a node is not ready
				began = time.Now()
				return true, exec.CommandContext(ctx, b.Binary, args...).Run()
			})
			if err != nil {
				return err
			}
			took = append(took, time.Since(began))
		}
		b.printFigure(atMost("weir "+command, took.quantile(0.5), time.Second, ""))
	}
	return nil
}

// countLostLeases prints how many of the held (never-ending) jobs are no longer running their first
// attempt.
func (b *bench) countLostLeases(ctx context.Context, r *benchCluster, held int) error {
	list, err := r.admin.Jobs().ListJobs(ctx, &pb.ListJobsRequest{Pool: poolName, Limit: 1000})
	if err != nil {
		return err
	}
	lost := held
	for _, j := range list.Jobs {
		if j.State == pb.JobState_JOB_STATE_RUNNING && j.Attempts[len(j.Attempts)-1].Number == 1 {
			lost--
		}
	}
	b.printFigure(atMostNumber("leases lost", float64(lost), 0, "", fmt.Sprintf("of %d running jobs", held)))
	return nil
}
