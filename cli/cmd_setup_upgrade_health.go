package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
)

// settleTime is how long a process must have run before it counts as healthy: a faulty build may crash only when
// it has got some work.
const settleTime = 10 * time.Second

func (u *upgrader) restartService(v *memberService) error {
	u.printStatus("restarting %s", v.title)
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.describeError(v.remote.RestartService(v.unit))
}

// awaitHealthy waits until a service has run the new weir for settleTime in one process, and findProblem finds none.
func (u *upgrader) awaitHealthy(ctx context.Context, v *memberService, findProblem func(context.Context, *memberService) error) error {
	first, err := v.readProcess()
	if err != nil {
		return v.describeError(err)
	}
	deadline, pid := time.Now().Add(u.wait+settleTime), 0
	err = pollUntil(ctx, machinePollInterval, func() (bool, error) {
		p, err := v.readProcess()
		if err != nil {
			return false, v.describeError(err)
		}
		hasExitedUnseen := p.PID == 0 && p.ExitStatus != 0 && p.Restarts > first.Restarts
		if p.HasFailed || hasExitedUnseen || pid != 0 && p.PID != pid {
			return false, v.explainFailure("has stopped soon after its start")
		}
		problem := errors.New("it does not run the new weir")
		if v.runsNew(p) {
			pid = p.PID
			if p.Age < settleTime {
				return false, nil
			}
			problem = findProblem(ctx, v)
		}
		if problem != nil && time.Now().After(deadline) {
			return false, v.explainFailure(fmt.Sprintf("is not healthy after %v: %s", u.wait, errorMessage(problem)))
		}
		return problem == nil, nil
	})
	if err != nil {
		return err
	}
	v.mu.Lock()
	v.healthyPID = pid
	v.mu.Unlock()
	if pid != v.found.PID {
		u.printStatus("%s runs %s, and is healthy", v.title, ui.Clean(u.target.Release()))
	}
	return nil
}

// recheckUpgraded finds a service that has crashed since it proved healthy.
func (u *upgrader) recheckUpgraded(context.Context) error {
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

func (v *memberService) getHealthyPID() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.healthyPID
}

// explainFailure returns an error with the end of the service's log.
func (v *memberService) explainFailure(what string) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.healthyPID = 0
	return v.describeError(fmt.Errorf("%s %s. Its log says:\n%s", v.title, what, v.remote.ReadLogTail(v.unit)))
}
