package bench

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// sizing measures a leader with many workers and a long queue.
func (b *bench) sizing(ctx context.Context) error {
	for _, workers := range b.Workers {
		if err := b.sizingOf(ctx, workers); err != nil {
			return fmt.Errorf("%d workers: %w", workers, err)
		}
	}
	return nil
}

// queuePool has no workers, so its jobs stay queued.
const queuePool = "queue"

func (b *bench) sizingOf(ctx context.Context, n int) (err error) {
	profile := "default"
	if n > 2000 { // as examples/cluster3/SIZING.md advises
		profile = "wan"
	}
	r, err := b.newRig(ctx, "sizing", local.Config{Profile: profile}, nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	name, term, began := fmt.Sprintf("%d workers", n), r.term(ctx), time.Now()
	workers, err := b.spawn(ctx, "sim-workers", "--connect", r.workerCap, "--pool", poolName, "--workers", fmt.Sprint(n), "--hold")
	if err != nil {
		return err
	}
	defer workers.stop()
	if err := b.allConnected(ctx, r, n, name+" start at once", began); err != nil {
		return err
	}
	if err := b.leaderCost(ctx, r, name+", idle"); err != nil {
		return err
	}
	jobs := b.size(100_000, 500)
	_, err = r.admin.Admin().CreatePool(ctx, &pb.CreatePoolRequest{Name: queuePool, Config: &pb.PoolConfig{MaxQueued: 1_000_000}})
	if err != nil {
		return err
	}
	if err := errors.Join(r.enqueue(ctx, queuePool, jobs), r.enqueue(ctx, poolName, n/10)); err != nil {
		return err
	}
	if err := b.leaderCost(ctx, r, fmt.Sprintf("and %d jobs", jobs)); err != nil {
		return err
	}
	if err := b.listings(ctx, r, uint64(jobs)); err != nil {
		return err
	}
	elections := r.term(ctx) - term
	later, err := b.comeBack(ctx, r, n)
	if err != nil {
		return err
	}
	b.show(atMostNumber("false elections", float64(elections+later), 0, "", ""))
	return b.leasesLost(ctx, r, n/10)
}

// comeBack kills the leader, waits for the workers, and counts the elections after the first one.
func (b *bench) comeBack(ctx context.Context, r *rig, workers int) (elections int, err error) {
	leader, err := r.Leader(ctx, r.admin)
	if err != nil {
		return 0, err
	}
	began := time.Now()
	leader.Process.Kill()
	if _, err := r.Leader(ctx, r.admin); err != nil {
		return 0, err
	}
	b.note("a new leader after %s", short(time.Since(began)))
	term := r.term(ctx)
	err = b.allConnected(ctx, r, workers, "leader killed to all back", began)
	return r.term(ctx) - term, err
}

// allConnected waits for the workers, and shows how long they took.
func (b *bench) allConnected(ctx context.Context, r *rig, n int, name string, began time.Time) error {
	for {
		p, err := r.admin.Admin().GetPool(ctx, &pb.GetPoolRequest{Name: poolName})
		took := time.Since(began)
		if int(p.GetWorkersConnected()) == n {
			b.show(fact(name, took.Seconds(), "s", short(took), ""))
			return nil
		}
		if took > 3*time.Minute {
			return errors.Join(fmt.Errorf("only %d are connected after %s, in term %d", p.GetWorkersConnected(), short(took), r.term(ctx)), err)
		}
		if err := retry.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}

// leaderCost shows the leader's processor time and memory.
func (b *bench) leaderCost(ctx context.Context, r *rig, name string) error {
	cpu, err := busiestOf(ctx, r, time.Duration(b.size(15, 3))*time.Second)
	if err != nil {
		return err
	}
	leader, err := r.Leader(ctx, r.admin)
	if err != nil {
		return err
	}
	mb, err := residentMB(leader.Process.Pid())
	if err != nil {
		return err
	}
	b.show(fact(name+", processor", cpu, " %", digits(cpu)+" %", ""))
	b.show(fact(name+", resident", mb, " MB", digits(mb)+" MB", ""))
	return nil
}

// enqueue submits jobs through the API.
func (r *rig) enqueue(ctx context.Context, pool string, jobs int) error {
	if jobs == 0 {
		return nil
	}
	cl, err := r.Client(r.submit, client.Options{RetryFor: time.Minute})
	if err != nil {
		return err
	}
	defer cl.Close()
	return newSimClient(ClientsConfig{Pool: pool, Jobs: jobs, InFlight: 256, Queue: true}).run(ctx, cl)
}

// listings times the commands that list something, each as a process of its own.
func (b *bench) listings(ctx context.Context, r *rig, lastQueued uint64) error {
	for _, command := range []string{
		"status", "pool list", "pool show " + poolName, "pool show " + queuePool, "worker list", "client list",
		"jobs", "jobs --state failed", fmt.Sprint("job explain ", lastQueued), "audit",
	} {
		args := slices.Concat(strings.Fields(command), []string{"--connect", filepath.Join(r.Dir, "admin.cap")})
		var took sample
		for range 3 {
			var began time.Time
			err := poll(ctx, "weir "+command+" to succeed", func() (bool, error) { // status fails while a node is not ready
				began = time.Now()
				return true, exec.CommandContext(ctx, b.Binary, args...).Run()
			})
			if err != nil {
				return err
			}
			took = append(took, time.Since(began))
		}
		b.show(atMost("weir "+command, took.at(0.5), time.Second, ""))
	}
	return nil
}

// leasesLost shows how many of the jobs that workers hold no longer run their first attempt.
func (b *bench) leasesLost(ctx context.Context, r *rig, held int) error {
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
	b.show(atMostNumber("leases lost", float64(lost), 0, "", fmt.Sprintf("of %d running jobs", held)))
	return nil
}
