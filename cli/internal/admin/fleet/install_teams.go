package fleet

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// planTeams records --teams in the plan, where it holds for all pools without a mark. So it is not recorded for a
// marked pool of an existing cluster, or it would change the cluster's other pools.
func (in *installer) planTeams(pool capability.Capability) error {
	_, isMarked := capfile.ReadTeamsMark(pool)
	if !isMarked && in.plan.Teams && in.Teams == TeamsOff {
		return fmt.Errorf("the workers of pool %s have --teams: "+
			"to add one without it, name a new pool with --pool, or use `weir setup apply`", in.Pool)
	}
	if in.Teams == TeamsOn && (in.isNewPlan || !isMarked) {
		in.plan.Teams = true
	}
	return nil
}

// decideTeams returns whether a named worker gets teams, loses them, or stays as it is.
func (in *installer) decideTeams(m *sshMachine, pool capability.Capability) TeamsFlag {
	_, isMarked := capfile.ReadTeamsMark(pool)
	inheritsTeams := m.becomesWorker() && in.inherited.worker.Teams && in.Teams != TeamsOff
	if !isMarked && (in.plan.Teams || inheritsTeams) {
		return TeamsOn
	}
	return in.Teams.resolveFor(pool, m.becomesWorker())
}

// warnOfLostTeams warns if the pool's mark denies teams to a new worker, although another worker has them.
func (in *installer) warnOfLostTeams(pool capability.Capability) {
	hasTeams, isMarked := capfile.ReadTeamsMark(pool)
	if isMarked && !hasTeams && in.Teams == TeamsNotGiven && in.inherited.worker.Teams {
		in.PrintStatus("warning: pool %s was made with --teams=false, so its new workers do not keep clients apart, "+
			"although another one does: to change that, add --teams", in.Pool)
	}
}

// checkTeams checks that all workers isolate clients from each other, if the pool is meant for teams. A worker that
// does not is an error if this run has given it teams, or the command line has --teams. Otherwise it causes only a
// warning.
func (in *installer) checkTeams(workers []*pb.Worker) error {
	pool, err := in.loadPoolCapability()
	if err != nil {
		return err
	}
	isForTeams, isMarked := capfile.ReadTeamsMark(pool)
	if !isMarked {
		isForTeams = in.plan.Teams
	}
	if in.Teams == TeamsOff || (in.Teams == TeamsNotGiven && !isForTeams) {
		return nil
	}
	var errs []error
	for _, w := range workers {
		keepsClientsApart := w.ClientIsolation != nil && len(w.ClientIsolation.Gaps) == 0
		if !w.Connected || keepsClientsApart {
			continue
		}
		err := cmdenv.UsageError("worker %s does not keep clients apart, and `weir worker show %s %[1]s` says why: "+
			"name it with --worker and add --teams, or set `teams: true` and restart weir-worker there", w.Name, in.Pool)
		hasGotTeams := func(m *sshMachine) bool { return m.workerName == w.Name && in.decideTeams(m, pool) == TeamsOn }
		if in.Teams == TeamsOn || slices.ContainsFunc(in.machines, hasGotTeams) {
			errs = append(errs, err)
		} else {
			in.PrintStatus("warning: %v", err)
		}
	}
	return errors.Join(errs...)
}
