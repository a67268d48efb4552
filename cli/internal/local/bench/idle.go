//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// idleMB is the target for an idle node's resident memory. Three quarters of that memory are mapped
// pages of the executable, so it grows with the executable.
const idleMB = 60

// measureIdle measures idle nodes, first without jobs and then with finished ones.
func (b *bench) measureIdle(ctx context.Context) (err error) {
	r, err := b.startCluster(ctx, "idle", local.Config{Profile: "default"}, &pb.PoolConfig{KeepJobs: 100_000})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	if err := b.measureIdleNodes(ctx, r, "idle", 5*time.Second, idleMB, 2); err != nil {
		return err
	}
	workers, err := b.startChild(ctx, "sim-workers", "--connect", r.workerCap, "--pool", poolName,
		"--workers", "1", "--slots", "256", "--log-bytes", "100")
	if err != nil {
		return err
	}
	defer workers.stop()
	if err := r.waitWorkers(ctx, 1); err != nil {
		return err
	}
	jobs := b.fullOrQuick(10_000, 2_000)
	clients, err := b.startChild(ctx, "sim-clients", "--connect", r.submitCap, "--pool", poolName,
		"--jobs", strconv.Itoa(jobs), "--in-flight", "128")
	if err != nil {
		return err
	}
	defer clients.stop()
	var done clientsReport
	if err := clients.readResult(&done); err != nil {
		return err
	}
	return b.measureIdleNodes(ctx, r, fmt.Sprintf("%d finished jobs", jobs), 45*time.Second, 100, 0)
}

// measureIdleNodes watches the nodes for a while and prints the highest memory and CPU use
// among them. It first sleeps for rest, so that the nodes can finish their work and, after many
// jobs, release memory.
func (b *bench) measureIdleNodes(ctx context.Context, r *benchCluster, what string, rest time.Duration, wantMB, wantCPU float64) error {
	if b.Smoke {
		rest = 0
	}
	if err := retry.Sleep(ctx, rest); err != nil {
		return err
	}
	var busiest []float64
	for range 3 { // take the median of three: the same work takes twice as long while a shared machine is busy
		cpu, err := busiestNodeCPU(ctx, r, time.Duration(b.fullOrQuick(20, 5))*time.Second)
		if err != nil {
			return err
		}
		busiest = append(busiest, cpu)
	}
	slices.Sort(busiest)
	var worstMB, worstOwnMB float64
	for _, n := range r.Nodes {
		mb, err := residentMB(n.Process.Pid())
		if err != nil {
			return err
		}
		ownMB, err := anonymousMB(n.Process.Pid())
		if err != nil {
			return err
		}
		worstMB = max(worstMB, mb)
		worstOwnMB = max(worstOwnMB, ownMB)
	}
	b.printFigure(atMostNumber(what+", resident", worstMB, wantMB, " MB",
		fmt.Sprintf("%.0f MB of its own; the rest is mapped files, such as the program", worstOwnMB)))
	name := what + ", processor"
	cpu := busiest[1]
	detail := fmt.Sprintf("of a core; the busiest of three nodes, three times: %.2f to %.2f", busiest[0], busiest[2])
	if wantCPU == 0 {
		b.printFigure(plainFigure(name, cpu, " %", formatNumber(cpu)+" %", detail))
	} else {
		b.printFullSizeFigure(atMostNumber(name, cpu, wantCPU, " %", detail))
	}
	return nil
}

// busiestNodeCPU returns the CPU time of the busiest node during a period, in percent of a core.
func busiestNodeCPU(ctx context.Context, r *benchCluster, watch time.Duration) (worst float64, err error) {
	before := map[int]time.Duration{}
	for _, n := range r.Nodes {
		if before[n.Process.Pid()], err = cpuTime(n.Process.Pid()); err != nil {
			return 0, err
		}
	}
	if err := retry.Sleep(ctx, watch); err != nil {
		return 0, err
	}
	for _, n := range r.Nodes {
		cpu, err := cpuTime(n.Process.Pid())
		if err != nil {
			return 0, err
		}
		worst = max(worst, 100*(cpu-before[n.Process.Pid()]).Seconds()/watch.Seconds())
	}
	return worst, nil
}
