package fsmtest

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// FavourArtifactWaits makes about half of the commands start jobs, or begin or end waits for their artifacts.
func (g *Generator) FavourArtifactWaits() {
	for _, c := range []weightedCommand{{30, g.submitJob}, {60, g.grantLease}, {90, g.continueArtifactWait}} {
		g.commands = append(g.commands, c)
		g.total += c.weight
	}
}

// continueArtifactWait acts on a job that waits for its artifacts. If there is none, it tries to begin such a wait.
func (g *Generator) continueArtifactWait(s *fsm.State) *pb.Command {
	awaiting := slices.DeleteFunc(slices.Collect(s.AwaitingResults()), func(j *fsm.Job) bool { return !j.AwaitsArtifacts() })
	if len(awaiting) == 0 {
		return g.prepareArtifactWait(s)
	}
	j := awaiting[g.r.IntN(len(awaiting))]
	lease := j.Last().Lease
	switch g.r.IntN(8) {
	case 0:
		return EndArtifactWait(lease - fsm.LeaseID(g.r.IntN(4)/3)) // sometimes another lease
	case 1:
		return Evict(lease, g.randomName("repair ", 2))
	case 2:
		return Cancel(j.ID, g.randomName("reason ", 2))
	case 3, 4:
		return g.reportOn(lease, j)
	case 5:
		return &pb.Command{Op: &pb.Command_ForgetWorker{ForgetWorker: &pb.ForgetWorker{Pool: j.Pool, Name: j.Worker()}}}
	}
	c := Finish(lease, Holder(j.Pool, j.Worker()), pb.OutcomeKind_OUTCOME_SUCCEEDED)
	c.GetFinishAttempt().Facts = &pb.FinishFacts{StoresFiles: true, NamesArtifacts: !g.oneIn(4), LacksFiles: g.oneIn(4)}
	return c
}

// prepareArtifactWait ends a lease, or reports that a command has exited. That report usually offers artifacts,
// and is late if it can be.
func (g *Generator) prepareArtifactWait(s *fsm.State) *pb.Command {
	id, j := g.pickLease(s)
	switch g.r.IntN(6) {
	case 0:
		return Evict(id, "repair")
	case 1:
		return Expire(id, pb.OutcomeKind_OUTCOME_WORKER_LOST, "silent")
	}
	recent, _ := s.Jobs(fsm.Filter{Limit: 40})
	for _, other := range recent {
		if last := other.Last(); other.Waiting() && last != nil && last.Outcome.GetCommand() == 0 {
			id = last.Lease
			j = other
		}
	}
	c := g.reportOn(id, j)
	c.MinLevel = fsm.FactsLevel
	finish := c.GetFinishAttempt()
	finish.Outcome.Command = []pb.CommandState{pb.CommandState_COMMAND_STATE_SUCCEEDED, pb.CommandState_COMMAND_STATE_FAILED}[g.r.IntN(2)]
	finish.Facts = &pb.FinishFacts{IsRepeatable: g.oneIn(2), StoresFiles: true, OffersArtifacts: !g.oneIn(3)}
	return c
}
