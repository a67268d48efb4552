//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// heldJobs is the number of jobs that keep running through all failovers.
const heldJobs = 20

// isHeldJob reports whether a grant is for a job that its worker never finishes.
func isHeldJob(g *pb.Grant) bool {
	var spec pb.JobSpec
	return proto.Unmarshal(g.Spec, &spec) == nil && spec.GetCommand().GetArgv()[0] == "sleep"
}

// measureFailover kills the leader repeatedly, then transfers leadership repeatedly.
func (b *bench) measureFailover(ctx context.Context) (err error) {
	r, err := b.startCluster(ctx, "failover", local.Config{}, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	started, workers, stop, err := r.startLocalWorkers(ctx, 2, isHeldJob)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	cl, err := r.Client(r.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	var jobs []uint64
	for range heldJobs {
		job, err := submitHeld(ctx, cl)
		if err != nil {
			return err
		}
		jobs = append(jobs, job)
	}
	var kills, transfers sample
	for range b.fullOrQuick(50, 5) {
		if err := r.waitReady(ctx); err != nil {
			return err
		}
		took, err := r.killLeader(ctx, cl, started)
		if err != nil {
			return err
		}
		kills = append(kills, took)
	}
	for range b.fullOrQuick(50, 5) {
		if err := r.waitReady(ctx); err != nil {
			return err
		}
		took, err := r.transferLeadership(ctx, cl, started)
		if err != nil {
			return err
		}
		transfers = append(transfers, took)
	}
	b.printFigure(atMost("leader killed to job started, p50", kills.quantile(0.5), 600*time.Millisecond, fmt.Sprintf("%d kills", len(kills))))
	b.printFigure(atMost("leader killed to job started, p99", kills.quantile(0.99), 1200*time.Millisecond,
		"worst "+formatDuration(kills.max())+"; Nomad: 4.1s p50, 8.2s worst"))
	b.printFigure(atMost("transfer of leadership to start, p99", transfers.quantile(0.99), 200*time.Millisecond,
		fmt.Sprintf("p50 %s, worst %s of %d", formatDuration(transfers.quantile(0.5)), formatDuration(transfers.max()), len(transfers))))
	return b.checkHeld(ctx, cl, jobs, workers)
}

// submitHeld submits a job that its worker never finishes.
func submitHeld(ctx context.Context, cl *client.Client) (uint64, error) {
	reply, err := cl.Submit(ctx, &pb.SubmitRequest{Pool: poolName, Spec: &pb.JobSpec{
		Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{"sleep", "infinity"}}}, TimeLimitMs: 24 * 3600 * 1000,
	}})
	return reply.GetJob(), err
}

// killLeader kills the leader, submits a job, and returns the time from the kill to the job's
// start. It then restarts the killed node.
func (bc *benchCluster) killLeader(ctx context.Context, cl *client.Client, started startedJobs) (time.Duration, error) {
	leader, err := bc.Leader(ctx, bc.admin)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	leader.Process.Kill()
	took, err := submitAndAwait(ctx, cl, started, began)
	if err != nil {
		return 0, err
	}
	for i, n := range bc.Nodes {
		if n == leader {
			return took, bc.StartNode(i)
		}
	}
	return took, nil
}

// freezeLeader is like killLeader, but the leader's connections stay open.
func (bc *benchCluster) freezeLeader(ctx context.Context, cl *client.Client, started startedJobs) (time.Duration, error) {
	leader, err := bc.Leader(ctx, bc.admin)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := leader.Process.Signal(syscall.SIGSTOP); err != nil {
		return 0, err
	}
	took, err := submitAndAwait(ctx, cl, started, began)
	return took, errors.Join(err, leader.Process.Signal(syscall.SIGCONT))
}

func (bc *benchCluster) transferLeadership(ctx context.Context, cl *client.Client, started startedJobs) (time.Duration, error) {
	began := time.Now()
	if _, err := bc.admin.Members().TransferLeadership(ctx, &pb.TransferLeadershipRequest{}); err != nil {
		return 0, err
	}
	return submitAndAwait(ctx, cl, started, began)
}

func submitAndAwait(ctx context.Context, cl *client.Client, started startedJobs, began time.Time) (time.Duration, error) {
	reply, err := cl.Submit(ctx, trueJob())
	if err != nil {
		return 0, err
	}
	err = started.awaitStart(ctx, reply.Job)
	return time.Since(began), err
}

// checkHeld checks that the jobs from submitHeld are still running their first attempt.
func (b *bench) checkHeld(ctx context.Context, cl *client.Client, jobs []uint64, workers []*simWorker) error {
	kept := 0
	for _, id := range jobs {
		j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: id})
		if err != nil {
			return err
		}
		if j.State == pb.JobState_JOB_STATE_RUNNING && len(j.Attempts) == 1 {
			kept++
		}
	}
	var stopped int64
	for _, w := range workers {
		stopped += w.stopped.Load()
	}
	lost := max(len(jobs)-kept, int(stopped))
	b.printFigure(atMostNumber("leases lost through all of it", float64(lost), 0, "",
		fmt.Sprintf("%d of %d jobs still run their first attempt", kept, len(jobs))))
	return nil
}
