package fsm

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// After a lost lease or a restart, a worker may have artifacts that the cluster lacks. Its report then offers
// them, and only announces the command's exit. If a result would count at that moment, the job waits in back-off
// until the worker has stored them and has reported again. If the wait ends without them, the announced report
// counts as if it had offered nothing.

// AwaitsArtifacts reports whether the job waits for the artifacts of its last attempt, whose command has exited.
func (j *Job) AwaitsArtifacts() bool { return j.Announced != nil }

// AwaitingArtifactsFrom returns the jobs that wait for artifacts from a worker.
func (s *State) AwaitingArtifactsFrom(pool, worker string) iter.Seq[*Job] {
	return func(yield func(*Job) bool) {
		for j := range s.awaiting.all() {
			awaitsWorker := j.AwaitsArtifacts() && j.Pool == pool && j.Worker() == worker
			if awaitsWorker && !yield(j) {
				return
			}
		}
	}
}

func (j *Job) awaitsArtifactsOf(id LeaseID) bool { return j.AwaitsArtifacts() && j.Last().Lease == id }

// takesArtifactsOf reports whether the artifacts of a lease can still become the job's.
func (j *Job) takesArtifactsOf(id LeaseID) bool { return j.Lease == id || j.awaitsArtifactsOf(id) }

// shouldAwaitArtifacts reports whether a report would count now, and offers artifacts that the cluster lacks.
func (s *State) shouldAwaitArtifacts(j *Job, a *Attempt, reported *pb.Outcome, facts *pb.FinishFacts) bool {
	offersArtifacts := facts.GetOffersArtifacts() && isOwnExit(reported)
	switch {
	case !offersArtifacts || s.level < LateArtifactsLevel || a.ArtifactsForfeited:
		return false
	case a.Outcome == nil:
		return !facts.GetNamesArtifacts() && j.Cancel == nil
	}
	return s.MayCountLate(a.Lease) && !s.isHolderRevoked(j, a) // the end of the lease has removed what was stored
}

// awaitArtifacts makes a job wait for the offered artifacts of its last attempt.
func (s *State) awaitArtifacts(j *Job, reported *pb.Outcome, facts *pb.FinishFacts) Result {
	a := j.Last()
	exit := endingOf(reported, facts, a.Outcome != nil)
	e := ending{outcome: a.Outcome, announced: &pb.AnnouncedExit{Outcome: exit.outcome, IsRepeatable: exit.isRepeatable}}
	done := Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Recorded: true, AwaitsArtifacts: true}
	if a.Outcome == nil {
		e.outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, Message: "worker restarted"}
		done.Outcome = s.endMeasuredAttempt(j, e, measurementsOf(reported))
	} else {
		done.Outcome = s.replaceEnding(j, e, measurementsOf(reported))
	}
	return done
}

// finishAwaited handles a report on the attempt for whose artifacts a job waits.
func (s *State) finishAwaited(j *Job, reported *pb.Outcome, facts *pb.FinishFacts) Result {
	a := j.Last()
	done := Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Recorded: true, Outcome: a.Outcome}
	switch {
	case s.isHolderRevoked(j, a):
		return refuseEndedLease(a)
	case !isOwnExit(reported): // the worker has forgotten the exit, as with an older copy of its state directory
		done.Outcome = s.giveUpOnArtifacts(j).Last().Outcome
	case facts.GetOffersArtifacts():
		done.Repeat = true
		done.AwaitsArtifacts = true
	default:
		isUnproven := reported.GetKind() == pb.OutcomeKind_OUTCOME_SUCCEEDED && !facts.GetNamesArtifacts()
		done.Outcome = s.replaceEnding(j, endingOf(reported, facts, facts.GetLacksFiles() || isUnproven), measurementsOf(reported))
	}
	return done
}

// endArtifactWait ends a wait whose worker no longer delivers the artifacts.
func (s *State) endArtifactWait(c *pb.EndArtifactWait) Result {
	id := LeaseID(c.GetLease())
	j, a, ok := s.Attempt(id)
	if !ok || !j.awaitsArtifactsOf(id) {
		return Result{Repeat: true}
	}
	return Result{Job: j.ID, Lease: id, Attempt: a.No, Worker: a.Worker, Outcome: s.giveUpOnArtifacts(j).Last().Outcome}
}

// giveUpOnArtifacts lets the announced exit count without its artifacts, and returns the job's new record.
func (s *State) giveUpOnArtifacts(j *Job) *Job {
	s.replaceEnding(j, announcedEnding(j), j.Last().Phases)
	next, _ := s.jobs.get(j.ID)
	return next
}

// cancelArtifactWait is giveUpOnArtifacts for a job that is being cancelled.
func (s *State) cancelArtifactWait(j *Job, reason string) *Job {
	e := announcedEnding(j)
	if s.level >= FinalEvictionLevel {
		e.outcome = withNote(e.outcome, "a cancellation has ended the wait for its artifacts", reason)
		e.isCancelled = true
	}
	s.replaceEnding(j, e, j.Last().Phases)
	next, _ := s.jobs.get(j.ID)
	return next
}

// announcedEnding returns how the attempt of a job that waits for its artifacts ends without them.
func announcedEnding(j *Job) ending {
	return ending{outcome: j.Announced.GetOutcome(), isReported: true, isRepeatable: j.Announced.GetIsRepeatable()}
}

// withNote returns a copy of an outcome whose message also has a note, and its reason if there is one.
// The notes are stored, so they must never change.
func withNote(out *pb.Outcome, note, reason string) *pb.Outcome {
	if reason != "" {
		note += ": " + reason
	}
	noted := proto.CloneOf(out)
	noted.Message = clipText(strings.TrimPrefix(out.GetMessage()+"; "+note, "; "), MaxReasonLen)
	return noted
}

func (s *State) endAllArtifactWaits() {
	for _, j := range slices.SortedFunc(s.awaiting.all(), func(a, b *Job) int { return cmp.Compare(a.ID, b.ID) }) {
		if j.AwaitsArtifacts() {
			s.giveUpOnArtifacts(j)
		}
	}
}
