package report

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/work"
)

// verdict is what the end of an attempt says about its build or its worker.
type verdict int

const (
	undecided   verdict = iota // the attempt still runs, or somebody has stopped it
	succeeded                  // the build succeeded
	failed                     // the build failed or timed out
	workerError                // the attempt failed through its worker's fault
	personEnded                // an interactive shell or command, whose exit code says nothing
)

// attempt is an attempt that ran in the period.
type attempt struct {
	*fsm.Attempt
	inPeriod interval
	slots    int64
	verdict  verdict

	followsLackOfAccess bool // it ended before its command, after an earlier worker lacked access to a server
}

func (a attempt) slotTime() int64 { return a.inPeriod.length() * a.slots }

// duration returns the whole length of an attempt that has ended.
func (a attempt) duration() int64 { return max(a.Ended-a.Started, 0) }

// runTime returns when an attempt held its slots.
func runTime(a *fsm.Attempt, now int64) interval {
	if a.Outcome == nil {
		return interval{a.Started, now}
	}
	if wasEndedByRestore(a) { // Count no time: the real end is unknown, and the restore may have come days later.
		return interval{a.Started, a.Started}
	}
	return interval{a.Started, a.Ended}
}

// wasEndedByRestore reports whether an attempt was still running in a snapshot that was then
// restored. Such an attempt differs from an attempt whose worker was lost only in the message that
// fsm gives it.
func wasEndedByRestore(a *fsm.Attempt) bool {
	return a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_LOST && a.Outcome.GetMessage() == "the cluster was restored from a snapshot"
}

// attemptsIn returns the attempts of a job that ran in the period, the oldest first.
func attemptsIn(period interval, j *fsm.Job, spec *pb.JobSpec) (attempts []attempt) {
	for i := range j.Attempts {
		a := &j.Attempts[i]
		if ran := runTime(a, period.to); ran.to >= period.from {
			attempts = append(attempts, attempt{
				Attempt: a, inPeriod: period.clip(ran), slots: int64(j.SlotsOf(a)), verdict: judgeAttempt(j, spec, a),
				followsLackOfAccess: work.FollowsLackOfAccess(j, a.No, a.Outcome),
			})
		}
	}
	return attempts
}

func judgeAttempt(j *fsm.Job, spec *pb.JobSpec, a *fsm.Attempt) verdict {
	if wasEndedByRestore(a) {
		return undecided
	}
	if a.Outcome.GetMemoryKill() == pb.MemoryKill_MEMORY_KILL_MACHINE {
		return workerError
	}
	result := undecided
	switch a.Outcome.GetKind() {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return workerError
	case pb.OutcomeKind_OUTCOME_SUCCEEDED:
		result = succeeded
	case pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT:
		if j.Cancel != nil && a == j.Last() { // The cancellation's signal may have caused the failure.
			return undecided
		}
		result = failed
	default:
		return undecided
	}
	if spec.Streams || spec.Reopens != 0 {
		return personEnded
	}
	return result
}
