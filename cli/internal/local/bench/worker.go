//go:build linux

package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// lostBackoff is the pool's wait between a lost attempt and the next. With the default of one
// second, the wait plus the lease's TTL would use up the whole target time of measureWorkerKill.
const lostBackoff = 500 * time.Millisecond

// measureWorkers measures real workers that run real processes.
func (b *bench) measureWorkers(ctx context.Context) (err error) {
	r, err := b.startCluster(ctx, "worker", local.Config{}, &pb.PoolConfig{BackoffMs: lostBackoff.Milliseconds()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	flags := []string{"--pool", poolName, "--slots", "8", "--allow-command", "--log-level", "warn"}
	if os.Geteuid() == 0 {
		flags = append(flags, "--job-user", "nobody")
	}
	procs := map[string]*local.Process{}
	for _, name := range []string{"w1", "w2"} {
		if procs[name], err = r.StartWorker(name, r.workerCap, flags...); err != nil {
			return err
		}
	}
	if err := r.waitWorkers(ctx, 2); err != nil {
		return err
	}
	cl, err := r.Client(r.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := b.measureManyJobs(ctx, cl); err != nil {
		return err
	}
	if err := b.measureSingleJob(ctx, cl); err != nil {
		return err
	}
	return b.measureWorkerKill(ctx, cl, procs)
}

// measureManyJobs runs /bin/true 1,000 times.
func (b *bench) measureManyJobs(ctx context.Context, cl *client.Client) error {
	jobs := b.fullOrQuick(1000, 200)
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for range jobs {
		g.Go(func() error {
			_, err := submitAndFollow(ctx, cl, trueJob())
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	took := time.Since(began)
	b.printFigure(atMost(fmt.Sprintf("%d x /bin/true", jobs), took, 10*time.Second, "two workers of 8 slots; Nomad, 1,000 jobs: 490s"))
	return nil
}

func (b *bench) measureSingleJob(ctx context.Context, cl *client.Client) error {
	var took sample
	for range b.fullOrQuick(50, 10) {
		began := time.Now()
		if _, err := submitAndFollow(ctx, cl, trueJob()); err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	b.printFigure(atMost("one /bin/true to settled, p50", took.quantile(0.5), 100*time.Millisecond,
		fmt.Sprintf("p99 %s; Nomad: 1.07s p50", formatDuration(took.quantile(0.99)))))
	return nil
}

// measureWorkerKill measures the time from a worker's SIGKILL until its job starts on another worker.
func (b *bench) measureWorkerKill(ctx context.Context, cl *client.Client, procs map[string]*local.Process) error {
	req := trueJob()
	req.Spec.GetCommand().Argv = []string{"sh", "-c", "sleep 60"}
	reply, err := cl.Submit(ctx, req)
	if err != nil {
		return err
	}
	first, err := waitAttempt(ctx, cl, reply.Job, 1)
	if err != nil {
		return err
	}
	began := time.Now()
	procs[first.Worker].Kill()
	second, err := waitAttempt(ctx, cl, reply.Job, 2)
	if err != nil {
		return err
	}
	took := time.Since(began)
	if _, err := cl.Jobs().Cancel(ctx, &pb.CancelRequest{Id: reply.Job}); err != nil {
		return err
	}
	b.printFigure(atMost("worker killed to job on another", took, 5*time.Second,
		fmt.Sprintf("%s to %s; a lease's time to live is 4s, back-off %v; Nomad: 15-30s", first.Worker, second.Worker, lostBackoff)))
	return nil
}

func waitAttempt(ctx context.Context, cl *client.Client, job uint64, number uint32) (found *pb.Attempt, err error) {
	err = pollUntil(ctx, fmt.Sprintf("attempt %d of job %d", number, job), func() (bool, error) {
		j, err := cl.Jobs().GetJob(ctx, &pb.GetJobRequest{Id: job})
		for _, a := range j.GetAttempts() {
			if a.Number == number {
				found = a
			}
		}
		return found != nil, err
	})
	return found, err
}

func submitAndFollow(ctx context.Context, cl *client.Client, req *pb.SubmitRequest) (*pb.Job, error) {
	reply, err := cl.Submit(ctx, req)
	if err != nil {
		return nil, err
	}
	var job *pb.Job
	err = cl.Watch(ctx, &pb.WatchRequest{Id: reply.Job}, func(e *pb.JobEvent) error { job = e.Job; return nil })
	if err == nil && job.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
		err = fmt.Errorf("job %d ended as %v: %s", job.Id, job.Outcome.GetKind(), job.Outcome.GetMessage())
	}
	return job, err
}
