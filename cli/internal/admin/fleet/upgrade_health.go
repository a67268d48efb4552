package fleet

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/pb"
)

// settleTime is how long a process must have run before it counts as healthy: a faulty build may crash only when
// it has got some work.
const settleTime = 10 * time.Second

// settleTimeAfterCrash replaces settleTime for a node that systemd has had to restart. The crash
// may be what stopped an earlier upgrade.
const settleTimeAfterCrash = time.Minute

func (u *upgrader) restartService(v *memberService) error {
	u.noteStage(v, stageStarting)
	u.PrintStatus("restarting %s", v.title)
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.describeError(v.remote.RestartService(v.unit))
}

// awaitHealthy waits until one process of the service has run the new weir for settleTime, and
// findProblem returns nil.
func (u *upgrader) awaitHealthy(ctx context.Context, v *memberService, findProblem func(context.Context, *memberService) error) error {
	first, err := v.readProcess()
	if err != nil {
		return v.describeError(err)
	}
	settle := settleTime
	// This does not apply to workers, because systemd counts every upgrade of a worker as a
	// restart.
	if v.unit == setup.NodeService && first.Restarts > 0 {
		settle = settleTimeAfterCrash
	}
	if v.runsNew(first) && first.PID == v.found.PID && first.Age < settle {
		u.PrintStatus("watching %s, which has just started", v.title)
	}
	deadline := time.Now().Add(u.Wait + settle)
	pid := 0
	err = cmdenv.PollUntil(ctx, machinePollInterval, func() (bool, error) {
		p, err := v.readProcess()
		if err != nil {
			return false, v.describeError(err)
		}
		hasExitedUnseen := p.PID == 0 && p.ExitStatus != 0 && p.Restarts > first.Restarts
		isOtherProcess := pid != 0 && p.PID != pid
		if p.HasFailed || hasExitedUnseen || isOtherProcess {
			return false, v.explainFailure("has stopped soon after its start")
		}
		problem := errors.New("it does not run the new weir")
		if v.runsNew(p) {
			pid = p.PID
			if p.Age < settle {
				return false, nil
			}
			problem = findProblem(ctx, v)
		}
		if problem != nil && time.Now().After(deadline) {
			return false, v.explainFailure(fmt.Sprintf("is not healthy after %v: %s", u.Wait, cmdenv.ErrorMessage(problem)))
		}
		return problem == nil, nil
	})
	if err != nil {
		return err
	}
	v.mu.Lock()
	v.healthyPID = pid
	v.mu.Unlock()
	u.noteStage(v, stageDone)
	if pid != v.found.PID {
		u.PrintStatus("%s runs %s, and is healthy", v.title, ui.Clean(u.target.Release()))
	}
	return nil
}

// recheckUpgraded returns an error if an upgraded service has stopped or restarted since it passed
// its health checks.
func (u *upgrader) recheckUpgraded() error {
	for _, v := range slices.Concat(u.nodes, u.workers) {
		pid := v.getHealthyPID()
		if pid == 0 {
			continue
		}
		p, err := v.readProcess()
		if err != nil {
			return v.describeError(err)
		}
		if p.PID != pid {
			return v.explainFailure("has stopped or restarted since its upgrade")
		}
	}
	return nil
}

// checkResult looks for changes during the upgrade, which may have taken hours: crashed services, a
// different weir that somebody has installed, and new nodes or workers.
func (u *upgrader) checkResult(ctx context.Context) error {
	if err := u.recheckUpgraded(); err != nil {
		return err
	}
	for _, v := range slices.Concat(u.nodes, u.workers) {
		if v.getHealthyPID() == 0 { // The upgrade has skipped this service.
			continue
		}
		isInstalled, err := v.remote.IsUpgradeInstalled(v.staged)
		if err == nil && !isInstalled {
			err = errors.New("another weir has been installed meanwhile")
		}
		if err != nil {
			return v.describeError(err)
		}
	}
	list, err := u.admin.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	if err != nil {
		return fmt.Errorf("list the workers: %w", err)
	}
	for _, w := range list.Workers {
		wasListed := slices.ContainsFunc(u.before.Workers, func(old *pb.Worker) bool { return old.Pool == w.Pool && old.Name == w.Name })
		if u.before.Quorum && !wasListed && w.Version != u.target.Release() {
			u.leaveOut(fmt.Errorf("%s has joined meanwhile, and runs %s", nameWorker(w), ui.Clean(w.Version)))
		}
	}
	all, err := health.StatusOfNodes(ctx, u.Env, u.admin)
	for _, m := range health.MembersOf(all.GetNodes()) {
		if !u.hasFoundNode(m.Name) {
			u.leaveOut(fmt.Errorf("node %s has joined meanwhile", ui.Clean(m.Name)))
		}
	}
	return err
}

func (s *memberService) getHealthyPID() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.healthyPID
}

// explainFailure returns an error with the end of the service's log.
func (s *memberService) explainFailure(what string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.healthyPID = 0
	return s.describeError(fmt.Errorf("%s %s. Its log says:\n%s", s.title, what, s.remote.ReadLogTail(s.unit)))
}
