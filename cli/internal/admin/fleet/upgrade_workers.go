package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
)

// upgradeWorkers upgrades all workers. It first checks the health of those that already run the new
// weir, because an earlier run may have failed at one of them.
func (u *upgrader) upgradeWorkers(ctx context.Context) error {
	if err := u.refreshWorkers(ctx); err != nil {
		return err
	}
	queue := &workerQueue{upgrader: u}
	for _, v := range u.workers {
		switch {
		case v.findObstacle() != nil, v.hasOldTrouble():
			queue.alreadyBroken = append(queue.alreadyBroken, v)
		case v.needsRestart():
			queue.working = append(queue.working, v)
		default:
			if err := u.upgradeWorkingWorker(ctx, v); err != nil {
				return err
			}
		}
	}
	if len(queue.working) > 0 {
		u.PrintStatus("the workers are next; if you interrupt, those that have begun still restart")
	}
	return queue.upgradeAll(ctx)
}

// refreshWorkers reads the workers' status again, because it may have changed while the nodes were
// being upgraded.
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
		if v.wasInstalled && v.runsOld(v.found) {
			// An earlier run may have drained this worker, so it may have restarted since.
			if p, err := v.readProcess(); err == nil { // An error is reported later, when this worker is upgraded.
				v.found = p
			}
		}
	}
	return nil
}

func (s *memberService) isListedAs(w *pb.Worker) bool {
	return w.Pool == s.worker.Pool && w.Name == s.worker.Name
}

// hasOldTrouble reports whether a worker is disconnected or not ready although it has never run the
// new weir, so that the upgrade cannot be the cause.
func (s *memberService) hasOldTrouble() bool {
	hasNeverRunNew := !s.wasInstalled || s.runsOld(s.found)
	return hasNeverRunNew && (s.worker.State == statename.WorkerDisconnected || s.worker.Why != "")
}

// findObstacle returns an error if the upgrade can install the new weir for this worker but cannot
// restart it.
func (s *memberService) findObstacle() error {
	switch {
	case s.found.IsStopped:
		return fmt.Errorf("%s is stopped: it will run the new weir when you start %s", s.title, s.unit.Unit)
	case s.runsOld(s.found) && !s.found.RestartsItself:
		return fmt.Errorf("%s would stay down, or power its machine off, if it exited: drain it and restart %s yourself", s.title, s.unit.Unit)
	}
	return nil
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

// drainWorker signals a worker's process to exit when its jobs have ended, and waits for the exit.
// systemd then starts the new weir, even if this command has been interrupted. The signal is sent
// repeatedly, because a worker that is still starting misses it.
func (u *upgrader) drainWorker(ctx context.Context, v *memberService, pid int) error {
	began := time.Now()
	deadline := began.Add(u.Wait)
	hasTold := false
	drain := &health.DrainReporter{Env: u.Env, Cluster: u.admin, Pool: v.worker.Pool, ConnectFile: u.dir.adminFile()}
	defer u.changeTurn(v, func(t *workerTurn) { t.isDrainingSlowly = false })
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
		jobs := int(w.GetRunning())
		if jobs > 0 {
			deadline = time.Now().Add(u.Wait)
			drain.ReportProgress(ctx, v.title+" restarts after "+ui.Count(jobs, "job", "jobs"), v.worker.Name)
		} else if !hasTold {
			u.PrintStatus("restarting %s", v.title)
		}
		hasTold = true
		u.changeTurn(v, func(t *workerTurn) { t.isDrainingSlowly = jobs > 0 && time.Since(began) >= slowDrainAfter })
		p, err := v.readProcess()
		if err == nil && p.PID == pid && time.Now().After(deadline) {
			return false, v.explainFailure(fmt.Sprintf("has no jobs, but has not exited after %v", u.Wait))
		}
		return p.PID != pid, v.describeError(err)
	})
}

// fetchWorker returns the cluster's current record of a worker, or nil if the cluster no longer
// lists it.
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

// findWorkerProblem returns an error if the worker is not connected, does not run the target
// release, or cannot take jobs. Being paused is not a problem.
func (u *upgrader) findWorkerProblem(ctx context.Context, v *memberService) error {
	w, err := u.fetchWorker(ctx, v)
	switch {
	case err != nil:
		return err
	case !w.GetConnected():
		return errors.New("it has not connected")
	case w.Version != u.target.Release():
		return fmt.Errorf("the cluster's worker of that name runs %s", w.Version)
	case w.Impaired: // the earlier release may just not have said so
	case w.Why != "" || (w.State != statename.WorkerReady && w.State != statename.WorkerPaused):
		return errors.New(strings.TrimSuffix("it is "+w.State+": "+w.Why, ": "))
	}
	return nil
}
