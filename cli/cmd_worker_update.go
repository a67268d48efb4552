package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// updateResendInterval is how long to wait before resending the update request to a worker that has
// not reacted. A request is lost if the leader fails.
const updateResendInterval = 2 * time.Second

// updateOptions holds the flags of weir worker update.
type updateOptions struct {
	all      bool
	wait     bool
	parallel int
	timeout  time.Duration
}

func newWorkerUpdate(e *cmdenv.Env) *cobra.Command {
	var o updateOptions
	c := &cobra.Command{
		Use: "update POOL [NAME...]", Short: "Update workers, one first and then the others",
		Long: "Update the named workers, or all connected workers of the pool. Each worker finishes its jobs, runs the " +
			"--update-command of its own configuration, and restarts.\n\n" +
			"The worker with the fewest jobs is updated first. Once it is back and takes jobs, the others follow, a few at a " +
			"time. If an update fails or exceeds --timeout, no further worker is updated, and the exit code is 7.",
		Example: "  weir worker update linux\n  weir worker update linux w3 w4 --timeout 1h",
		Args:    cobra.MinimumNArgs(1), ValidArgsFunction: completeWorkers(e),
		RunE: func(c *cobra.Command, args []string) error { return o.run(c.Context(), e, args[0], args[1:]) },
	}
	e.AddClientFlags(c)
	c.Flags().BoolVar(&o.all, "all", false, "all connected workers (the default without names)")
	c.Flags().BoolVar(&o.wait, "wait", true, "wait for each worker; --wait=false updates all at the same time and does not wait")
	c.Flags().IntVar(&o.parallel, "parallel", 4, "`number` of workers to update at a time, after the first")
	c.Flags().DurationVar(&o.timeout, "timeout", 600*time.Second, "longest `time` for one worker, including its running jobs")
	return c
}

func (o *updateOptions) run(ctx context.Context, e *cmdenv.Env, pool string, names []string) error {
	switch {
	case o.all && len(names) > 0:
		return cmdenv.UsageError("name the workers, or give --all, but not both")
	case o.parallel < 1:
		return cmdenv.UsageError("--parallel %d: at least 1", o.parallel)
	case o.timeout <= 0:
		return cmdenv.UsageError("--timeout %v: give a time above 0", o.timeout)
	}
	return e.WithNotifyingClient(func(cl *client.Client) error {
		u := &rollout{updateOptions: o, env: e, cl: cl, pool: pool}
		targets, err := u.selectWorkers(ctx, names)
		if err != nil {
			return err
		}
		u.cl = cl.RetryFor(cmdenv.OutageTimeout)
		if !o.wait {
			return u.requestAllUpdates(ctx, targets)
		}
		return u.updateInStages(ctx, targets)
	})
}

// rollout holds the state of a rolling update of a pool's workers.
type rollout struct {
	*updateOptions
	env  *cmdenv.Env
	cl   *client.Client
	pool string
}

// selectWorkers lists the workers to update, the one with the fewest jobs first. It fails before
// any update starts if one of them cannot be updated.
func (r *rollout) selectWorkers(ctx context.Context, names []string) ([]*pb.Worker, error) {
	list, err := r.listWorkers(ctx)
	if err != nil {
		return nil, err
	}
	var chosen []*pb.Worker
	for _, w := range list {
		switch named := slices.Contains(names, w.Name); {
		case len(names) > 0 && !named:
			continue
		case named && !w.Connected:
			return nil, cmdenv.RefusedError("worker %s of pool %s is not connected: start it or leave it out", w.Name, r.pool)
		case !w.Connected:
			r.env.PrintStatus("skipping %s: it is not connected", w.Name)
			continue
		case !w.Updates:
			return nil, cmdenv.RefusedError("worker %s of pool %s has no update command: "+
				"start it with --update-command, or name only workers that have one", w.Name, r.pool)
		}
		chosen = append(chosen, w)
	}
	for _, name := range names {
		if !slices.ContainsFunc(chosen, func(w *pb.Worker) bool { return w.Name == name }) {
			return nil, cmdenv.RefusedError("pool %s has no worker %q: see weir worker list", r.pool, name)
		}
	}
	slices.SortStableFunc(chosen, func(a, b *pb.Worker) int { return cmp.Compare(a.Running, b.Running) })
	if len(chosen) == 0 {
		r.env.PrintStatus("pool %s has no connected workers", r.pool)
	}
	return chosen, nil
}

func (r *rollout) listWorkers(ctx context.Context) ([]*pb.Worker, error) {
	list, err := r.cl.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: r.pool})
	return list.GetWorkers(), err
}

func (r *rollout) requestUpdate(ctx context.Context, w *pb.Worker) error {
	_, err := r.cl.Admin().UpdateWorker(ctx, &pb.UpdateWorkerRequest{Pool: r.pool, Name: w.Name, BootId: w.BootId})
	return err
}

func (r *rollout) requestAllUpdates(ctx context.Context, workers []*pb.Worker) error {
	for _, w := range workers {
		if err := r.requestUpdate(ctx, w); err != nil {
			return fmt.Errorf("tell worker %s: %w", w.Name, err)
		}
		r.env.PrintStatus("told %s to update", w.Name)
	}
	return nil
}

// updateInStages updates the first worker alone. If that succeeds, it updates the rest, --parallel
// at a time, and starts no more updates after a failure.
func (r *rollout) updateInStages(ctx context.Context, workers []*pb.Worker) error {
	if len(workers) == 0 {
		return nil
	}
	first, others := workers[0], workers[1:]
	if len(others) > 0 {
		r.env.PrintStatus("%s goes first, then %s", first.Name, ui.Count(len(others), "other", "others"))
	}
	if err := r.updateWorker(ctx, first); err != nil {
		if len(others) > 0 {
			err = fmt.Errorf("%w; %s not updated", err, ui.Count(len(others), "other worker was", "other workers were"))
		}
		return fmt.Errorf("update worker %s: %w", first.Name, err)
	}
	var failed atomic.Bool
	var done atomic.Int32
	errs := make([]error, len(others))
	var g errgroup.Group
	g.SetLimit(r.parallel)
	for i, w := range others {
		g.Go(func() error {
			if failed.Load() {
				return nil
			}
			if err := r.updateWorker(ctx, w); err != nil {
				failed.Store(true)
				errs[i] = fmt.Errorf("update worker %s: %w", w.Name, err)
				return nil
			}
			done.Add(1)
			return nil
		})
	}
	_ = g.Wait() // the errors are collected in errs
	r.env.PrintStatus("updated %d of %s in pool %s", int(done.Load())+1, ui.Count(len(workers), "worker", "workers"), r.pool)
	return errors.Join(errs...)
}

// updateWorker updates one worker and waits until it is back.
// w is the worker as it was before the update. A worker gets a new boot id at each start, so another id shows
// that it has restarted. Until the old process drains, the request is sent again and again.
func (r *rollout) updateWorker(ctx context.Context, w *pb.Worker) error {
	ctx, cancel := context.WithTimeoutCause(ctx, r.timeout,
		fmt.Errorf("the worker is not back after %v; its update continues: see weir worker show %s %s", r.timeout, r.pool, w.Name))
	defer cancel()
	var told time.Time // when the request was last sent
	drain := &health.DrainReporter{Env: r.env, Cluster: r.cl, Pool: r.pool}
	r.env.ShowProgress("updating the workers of pool %s", r.pool)
	defer r.env.EndProgress()
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		now, err := r.findWorker(ctx, w.Name)
		if err != nil {
			return false, err
		}
		isSameProcess := now.Connected && now.BootId == w.BootId
		if isSameProcess && now.State != statename.WorkerDraining && time.Since(told) > updateResendInterval {
			told = time.Now()
			// Ignore not_found: the worker may just have disconnected.
			if err := r.requestUpdate(ctx, w); err != nil && client.Reason(err) != "not_found" {
				return false, err
			}
		}
		text, done := r.describeProgress(w, now)
		if isDrainingJobs(w, now) {
			drain.ReportProgress(ctx, w.Name+" "+text, w.Name)
		} else if text != "" {
			drain.ReportProgress(ctx, w.Name+" "+text)
		}
		if done && now.UpdateError != "" {
			return false, errors.New(now.UpdateError)
		}
		return done, nil
	})
}

func (r *rollout) findWorker(ctx context.Context, name string) (*pb.Worker, error) {
	list, err := r.listWorkers(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(list, func(w *pb.Worker) bool { return w.Name == name })
	if i < 0 {
		return nil, errors.New("the worker was removed with weir worker forget")
	}
	return list[i], nil
}

// isDrainingJobs reports whether the worker has not restarted yet and is waiting for its running
// jobs to finish.
func isDrainingJobs(was, now *pb.Worker) bool {
	return now.BootId == was.BootId && now.State == statename.WorkerDraining && now.Running > 0
}

// describeProgress compares a worker before its update (was) with its current state (now). It
// returns a status text, and whether the update has ended.
func (r *rollout) describeProgress(was, now *pb.Worker) (text string, done bool) {
	switch {
	case !now.Connected:
		return "is updating", false
	case isDrainingJobs(was, now):
		return "is waiting for " + ui.Count(int(now.Running), "job", "jobs"), false
	case now.BootId == was.BootId:
		return "", false
	case now.State != statename.WorkerReady && now.State != statename.WorkerPaused && !now.Impaired:
		return "is back, and is " + now.State, false
	case now.UpdateError != "":
		return "is back as it was: the update failed", true
	case now.Version == was.Version:
		return "is back, with the same release " + now.Version, true
	}
	return fmt.Sprintf("is back: release %s, was %s", now.Version, was.Version), true
}
