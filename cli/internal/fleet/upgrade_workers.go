package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// upgradeWorkers upgrades one worker first, and then the others, pool by pool. Those that were not working
// anyway come last, and their failures stop nothing.
func (u *upgrader) upgradeWorkers(ctx context.Context) error {
	if err := u.refreshWorkers(ctx); err != nil {
		return err
	}
	var working, doubtful []*memberService
	for _, v := range u.workers {
		switch {
		case v.findObstacle() != nil, v.hasOldTrouble():
			doubtful = append(doubtful, v)
		case v.needsRestart():
			working = append(working, v)
		default: // an earlier run may have stopped at it
			if err := u.upgradeWorker(ctx, v); err != nil {
				return err
			}
		}
	}
	sortWorkers(working)
	if len(working) > 0 {
		u.PrintStatus("the workers are next; if you interrupt, those that have begun still restart")
	}
	for _, group := range groupWorkers(working) {
		if err := u.upgradeWorkerGroup(ctx, group); err != nil {
			return err
		}
	}
	for _, v := range doubtful {
		if err := u.upgradeWorker(ctx, v); err != nil {
			u.leaveOut(err)
		}
	}
	return nil
}

// refreshWorkers brings what the checks have found up to date, since the nodes have taken their time.
func (u *upgrader) refreshWorkers(ctx context.Context) error {
	if !u.before.Quorum {
		return nil
	}
	list, err := u.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err != nil {
		return fmt.Errorf("list the workers: %w", err)
	}
	for _, v := range u.workers {
		if i := slices.IndexFunc(list.Workers, v.isListedAs); i >= 0 {
			v.worker = list.Workers[i]
		}
		if v.wasInstalled && v.runsOld(v.found) { // an earlier run may have drained it
			if p, err := v.readProcess(); err == nil { // its turn reports the error
				v.found = p
			}
		}
	}
	u.noteBuildAges(ctx)
	return nil
}

// noteBuildAges sets busyFor as far as the cluster tells. It only decides the order of the workers.
func (u *upgrader) noteBuildAges(ctx context.Context) {
	type place struct{ pool, worker string }
	ages := map[place]time.Duration{}
	request := &pb.ListJobsRequest{States: []pb.JobState{pb.JobState_JOB_STATE_RUNNING}, Limit: 1000}
	for hasMore := u.before.Quorum; hasMore; hasMore = request.Before != 0 {
		page, _ := u.admin.Jobs().ListJobs(ctx, request) // the next call that matters reports the error
		for _, job := range page.GetJobs() {
			if n := len(job.Attempts); n > 0 {
				at := place{job.Pool, job.Attempts[n-1].Worker}
				ages[at] = max(ages[at], u.Now().Sub(time.UnixMilli(job.Attempts[n-1].StartedMs)))
			}
		}
		request.Before = page.GetNextBefore()
	}
	for _, v := range u.workers {
		v.busyFor = ages[place{v.worker.Pool, v.worker.Name}]
	}
}

func (v *memberService) isListedAs(w *pb.Worker) bool {
	return w.Pool == v.worker.Pool && w.Name == v.worker.Name
}

// hasOldTrouble reports whether a worker is away or not ready, for a reason that cannot be the new weir.
func (v *memberService) hasOldTrouble() bool {
	hasNeverRunNew := !v.wasInstalled || v.runsOld(v.found)
	return hasNeverRunNew && (v.worker.State == "disconnected" || v.worker.Why != "")
}

// findObstacle says why a worker can only have the new weir installed, but not be restarted with it.
func (v *memberService) findObstacle() error {
	switch {
	case v.found.IsStopped:
		return fmt.Errorf("%s is stopped: it will run the new weir when you start %s", v.title, v.unit.Unit)
	case v.runsOld(v.found) && !v.found.RestartsItself:
		return fmt.Errorf("%s would stay down, or power its machine off, if it exited: drain it and restart %s yourself", v.title, v.unit.Unit)
	}
	return nil
}

// sortWorkers puts those first that an earlier run has begun with, and then those with the youngest builds: all others
// wait for the first. A paused one runs none, so it would prove little.
func sortWorkers(workers []*memberService) {
	rank := func(v *memberService) int {
		switch {
		case v.hasOldTrouble():
			return math.MaxInt
		case v.worker.State == "draining", v.found.PID == 0:
			return -1
		case v.worker.Pause != nil:
			return math.MaxInt - 1
		}
		return 0
	}
	slices.SortStableFunc(workers, func(a, b *memberService) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(a.busyFor, b.busyFor), cmp.Compare(a.worker.Running, b.worker.Running))
	})
}

// groupWorkers returns the first worker as a group of its own, and then the others by pool.
func groupWorkers(workers []*memberService) (groups [][]*memberService) {
	if len(workers) == 0 {
		return nil
	}
	others := map[string][]*memberService{}
	var pools []string
	for _, v := range workers[1:] {
		if others[v.worker.Pool] == nil {
			pools = append(pools, v.worker.Pool)
		}
		others[v.worker.Pool] = append(others[v.worker.Pool], v)
	}
	groups = append(groups, workers[:1])
	for _, pool := range pools {
		groups = append(groups, others[pool])
	}
	return groups
}

// limitWorkersAtOnce leaves at least half of a pool's connected workers at work, unless it has only one.
func (u *upgrader) limitWorkersAtOnce(pool string) int {
	connected := 0
	for _, v := range u.workers {
		if v.worker.Pool == pool && v.worker.Connected {
			connected++
		}
	}
	return max(1, min(u.Parallel, connected/2))
}

func (u *upgrader) upgradeWorkerGroup(ctx context.Context, group []*memberService) error {
	running, ctx := errgroup.WithContext(ctx)
	running.SetLimit(u.limitWorkersAtOnce(group[0].worker.Pool))
	for _, v := range group {
		running.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err := u.recheckUpgraded(); err != nil {
				return err
			}
			return u.upgradeWorker(ctx, v)
		})
	}
	return running.Wait()
}

func (u *upgrader) upgradeWorker(ctx context.Context, v *memberService) error {
	if err := u.installWeir(v.upgradeMachine); err != nil {
		return err
	}
	if err := v.findObstacle(); err != nil {
		return err
	}
	p, err := v.readProcess()
	switch {
	case err != nil:
		return v.describeError(err)
	case p.HasFailed:
		err = u.restartService(v)
	case v.runsOld(p):
		u.noteStage(v, stageDraining)
		err = u.drainWorker(ctx, v, p.PID)
	}
	if err != nil {
		return err
	}
	u.noteStage(v, stageStarting)
	return u.awaitHealthy(ctx, v, u.findWorkerProblem)
}

// drainWorker has a worker's process exit when its builds have ended, and waits for that. systemd then starts the
// new weir, also if this command has been interrupted. The signal is repeated, as a starting worker misses it.
func (u *upgrader) drainWorker(ctx context.Context, v *memberService, pid int) error {
	deadline, said := time.Now().Add(u.Wait), -1
	return cmdenv.PollUntil(ctx, cmdenv.WorkerPollInterval, func() (bool, error) {
		v.mu.Lock()
		err := v.remote.DrainProcess(pid)
		v.mu.Unlock()
		if err != nil {
			return false, v.describeError(err)
		}
		w, err := u.fetchWorker(ctx, v)
		if err != nil {
			return false, err
		}
		builds := int(w.GetRunning())
		if builds > 0 {
			deadline = time.Now().Add(u.Wait)
		}
		if builds > 0 && builds != said {
			u.PrintStatus("%s restarts after its %s: see `weir jobs --worker %s`", v.title, ui.Count(builds, "running build", "running builds"), ui.Clean(v.worker.Name))
		} else if said < 0 {
			u.PrintStatus("restarting %s", v.title)
		}
		said = builds
		p, err := v.readProcess()
		if err == nil && p.PID == pid && time.Now().After(deadline) {
			return false, v.explainFailure(fmt.Sprintf("has no builds, but has not exited after %v", u.Wait))
		}
		return p.PID != pid, v.describeError(err)
	})
}

// fetchWorker returns nil for a worker that the cluster no longer lists.
func (u *upgrader) fetchWorker(ctx context.Context, v *memberService) (*pb.Worker, error) {
	list, err := u.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Pool: v.worker.Pool})
	if err != nil {
		return nil, fmt.Errorf("list the workers: %w", err)
	}
	if i := slices.IndexFunc(list.Workers, v.isListedAs); i >= 0 {
		return list.Workers[i], nil
	}
	return nil, nil
}

// findWorkerProblem says why a worker would take no jobs, apart from being paused.
func (u *upgrader) findWorkerProblem(ctx context.Context, v *memberService) error {
	w, err := u.fetchWorker(ctx, v)
	switch {
	case err != nil:
		return err
	case !w.GetConnected():
		return errors.New("it has not connected")
	case w.Version != u.target.Release():
		return fmt.Errorf("the cluster's worker of that name runs %s", w.Version)
	case w.Why != "" || (w.State != "ready" && w.State != "paused"):
		return errors.New(strings.TrimSuffix("it is "+w.State+": "+w.Why, ": "))
	}
	return nil
}
