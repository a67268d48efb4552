package model

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// The model has no bundles. The reports' facts say whether the cluster has an attempt's artifacts.

func awaitsArtifactsOf(j *fsm.Job, a *fsm.Attempt) bool { return j.Announced != nil && a == j.Last() }

// beginsArtifactWait reports whether a report makes its job wait for the artifacts that it offers.
func (m *Model) beginsArtifactWait(j *fsm.Job, a *fsm.Attempt, c *pb.FinishAttempt) bool {
	offersArtifacts := c.Facts.GetOffersArtifacts() && hasExited(c.Outcome)
	if m.level < fsm.LateArtifactsLevel || !offersArtifacts || a.ArtifactsForfeited {
		return false
	}
	if a.Outcome == nil {
		return j.Cancel == nil && !c.Facts.NamesArtifacts
	}
	isUnanswered := !isReported(a.Outcome) && a.Late == nil
	isAwaited := isUnanswered && j.Waiting() && a == j.Last()
	return isAwaited && m.mayCountLate(a) && m.isHolderTrusted(j, a)
}

func (m *Model) beginArtifactWait(j *fsm.Job, a *fsm.Attempt, c *pb.FinishAttempt) {
	exit := m.readReport(c, a.Outcome != nil)
	if a.Outcome == nil {
		m.recordEnd(j, a, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, Message: "worker restarted"})
	} else if a.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_LOST && !isAwaiting(j) {
		j.Failures--
	}
	j.Announced = &pb.AnnouncedExit{Outcome: exit, IsRepeatable: c.Facts.IsRepeatable}
	m.awaitResult(j)
}

// finishAwaited takes a further report on the attempt for whose artifacts a job waits.
func (m *Model) finishAwaited(j *fsm.Job, a *fsm.Attempt, c *pb.FinishAttempt) fsm.Result {
	r := fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Recorded: true}
	switch {
	case !m.isHolderTrusted(j, a):
		r = refuse(fsm.Fenced)
	case !hasExited(c.Outcome):
		m.giveUpOnArtifacts(j)
	case c.Facts.GetOffersArtifacts():
		r.Repeat = true
		r.AwaitsArtifacts = true
	default:
		// Only stored artifacts make a success.
		lacksFiles := c.Facts.GetLacksFiles() || (c.Outcome.Kind == succeeded && !c.Facts.GetNamesArtifacts())
		m.continueJob(j, m.leaveArtifactWait(j, m.readReport(c, lacksFiles), c.Facts.GetIsRepeatable()))
	}
	r.Outcome = a.Outcome
	return r
}

// leaveArtifactWait gives the last attempt its outcome, and reports whether the job moves because of its machine.
func (m *Model) leaveArtifactWait(j *fsm.Job, out *pb.Outcome, isRepeatable bool) (moves bool) {
	a := j.Last()
	j.Announced = nil
	a.Ended = m.now
	a.Outcome, moves = m.judgeOutcome(j, out, isRepeatable)
	w, isKnown := m.workers[[2]string{j.Pool, a.Worker}]
	isGone := m.level >= fsm.ForgottenHintLevel && (!isKnown || w.Key != *a.Key)
	if a.MadeCache() && !isGone {
		m.correctHint(j, a)
	}
	return moves
}

func (m *Model) giveUpOnArtifacts(j *fsm.Job) {
	m.continueJob(j, m.leaveArtifactWait(j, j.Announced.Outcome, j.Announced.IsRepeatable))
}

func (m *Model) endArtifactWait(c *pb.EndArtifactWait) fsm.Result {
	j, a := m.findAttempt(c.GetLease())
	if a == nil || !awaitsArtifactsOf(j, a) {
		return fsm.Result{Repeat: true}
	}
	m.giveUpOnArtifacts(j)
	return fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Outcome: a.Outcome}
}

// cancelArtifactWait lets the announced exit count. An attempt without a result leaves the job waiting, so that
// it ends as cancelled.
func (m *Model) cancelArtifactWait(j *fsm.Job, reason string) {
	if m.level < fsm.FinalEvictionLevel {
		m.giveUpOnArtifacts(j)
		return
	}
	exit := addNote(j.Announced.Outcome, "a cancellation has ended the wait for its artifacts", reason)
	moves := m.leaveArtifactWait(j, exit, j.Announced.IsRepeatable)
	if !moves && isRepeatableLoss(j, j.Last().Outcome) {
		m.requeueJob(j)
		return
	}
	m.continueJob(j, moves)
}

func (m *Model) evictAwaitingJob(j *fsm.Job, reason string) {
	exit := addNote(j.Announced.Outcome, "an eviction has ended the wait for its artifacts", reason)
	j.Last().ArtifactsForfeited = true
	m.continueJob(j, m.leaveArtifactWait(j, keepEvicted(exit, exit.Message), j.Announced.IsRepeatable))
}

// keepEvicted returns the outcome of an evicted attempt whose command has exited. Only a result, or a failure
// that the machine explains, replaces the eviction.
func keepEvicted(exit *pb.Outcome, message string) *pb.Outcome {
	if isResult(exit) || isBlamedOnMachine(exit) {
		return exit
	}
	return &pb.Outcome{Kind: evicted, Message: message, Command: exit.Command}
}

func addNote(out *pb.Outcome, note, reason string) *pb.Outcome {
	noted := proto.CloneOf(out)
	noted.Message = strings.TrimPrefix(out.Message+"; "+strings.TrimSuffix(note+": "+reason, ": "), "; ")
	return noted
}

// showArtifactWait shows what fsmtest.RenderJob leaves out.
func showArtifactWait(j *fsm.Job) string {
	text := j.ID.String()
	if j.Announced != nil {
		text += fmt.Sprintf(" announced %s, repeatable: %v", fsmtest.RenderOutcome(j.Announced.Outcome), j.Announced.IsRepeatable)
	}
	for _, a := range j.Attempts {
		if a.ArtifactsForfeited {
			text += fmt.Sprint(" forfeited ", a.No)
		}
	}
	return text
}
