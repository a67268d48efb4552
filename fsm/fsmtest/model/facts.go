package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// This file decides what a worker's report means for its job. Besides its kind, a reported outcome has two
// facts: how far the command got (Command), and whether the machine was at fault (MachineFault).
//
//   - A result is an outcome of the build itself, such as a success or a failure. Any other outcome means
//     that the attempt was interrupted.
//   - A job moves if it has failed because of its machine and can safely run again. It is then retried.
//   - A report is late if the cluster has already ended the attempt. It still counts if the job has not
//     started again.

const (
	succeeded   = pb.OutcomeKind_OUTCOME_SUCCEEDED
	failed      = pb.OutcomeKind_OUTCOME_FAILED
	timedOut    = pb.OutcomeKind_OUTCOME_TIMED_OUT
	cancelled   = pb.OutcomeKind_OUTCOME_CANCELLED
	workerError = pb.OutcomeKind_OUTCOME_WORKER_ERROR
	evicted     = pb.OutcomeKind_OUTCOME_EVICTED

	notStarted       = pb.CommandState_COMMAND_STATE_NOT_STARTED
	commandStopped   = pb.CommandState_COMMAND_STATE_STOPPED
	stepSucceeded    = pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED
	commandSucceeded = pb.CommandState_COMMAND_STATE_SUCCEEDED
	commandFailed    = pb.CommandState_COMMAND_STATE_FAILED
)

func isResult(out *pb.Outcome) bool {
	return slices.Contains([]pb.OutcomeKind{succeeded, failed, timedOut, cancelled}, out.Kind)
}

// hasExited reports whether a report tells of a command that has ended by itself.
func hasExited(report *pb.Outcome) bool {
	hasCommandEnded := report.Command == commandSucceeded || report.Command == commandFailed
	return report.Kind == succeeded || (report.Kind != cancelled && hasCommandEnded)
}

func isBlamedOnMachine(out *pb.Outcome) bool {
	failedBeforeError := out.Kind == workerError && out.Command == commandFailed
	hasFailed := out.Kind == failed || out.Kind == timedOut || failedBeforeError
	return hasFailed && out.MachineFault != 0
}

// isAwaiting reports whether a job waits for a late report. That is a back-off without an end.
func isAwaiting(j *fsm.Job) bool { return j.State == backoff && j.NotBefore == 0 }

// isReported reports whether an outcome comes from the worker, and not from the cluster alone.
func isReported(out *pb.Outcome) bool {
	return slices.Contains(workerOutcomes, out.Kind) || out.Command != 0
}

// readReport returns a worker's report as the state reads it.
func (m *Model) readReport(c *pb.FinishAttempt, lacksFiles bool) *pb.Outcome {
	const lostFiles = "the cluster has lost the artifacts of this attempt"
	out := proto.CloneOf(c.GetOutcome())
	if m.level < fsm.MoveLevel {
		out.ServerWait = nil
	}
	if m.level < fsm.CIRunLevel {
		out.ChangedSources = nil
		out.UnchangedCaches = nil
	}
	if c.Facts == nil {
		out.Command = 0
		out.MachineFault = 0
	}
	switch {
	case out.Kind == succeeded && lacksFiles:
		return &pb.Outcome{Kind: evicted, Message: lostFiles, Command: commandSucceeded}
	case out.Kind == succeeded:
		out.Command = 0
	case out.Kind == evicted:
		out.Command = cmp.Or(out.Command, pb.CommandState_COMMAND_STATE_UNKNOWN)
	case lacksFiles && isResult(out):
		out.Message = strings.TrimPrefix(out.Message+"; "+lostFiles, "; ")
	}
	return out
}

// isFromEarlierEpoch reports whether an attempt was granted before the cluster last lost part of its state.
// The job may have had further attempts in the lost part.
func (m *Model) isFromEarlierEpoch(a *fsm.Attempt) bool { return uint64(a.Lease)>>44 < m.epoch }

func (m *Model) mayHaveStarted(j *fsm.Job, out *pb.Outcome) bool {
	return out.Command != notStarted || (j.AtMostOnce && m.isFromEarlierEpoch(j.Last()))
}

func (m *Model) mayCountLate(a *fsm.Attempt) bool {
	return a.Outcome.Kind != pb.OutcomeKind_OUTCOME_WORKER_REVOKED && !m.isFromEarlierEpoch(a)
}

// mustKeepWork reports whether the command has done work that the job forbids to repeat.
func mustKeepWork(j *fsm.Job, out *pb.Outcome) bool {
	hasDoneWork := out.Command == commandSucceeded || out.Command == stepSucceeded
	return hasDoneWork && (j.AtMostOnce || j.Concurrency != "")
}

// judgeOutcome returns the outcome that an attempt records, and whether the job moves because of its machine.
func (m *Model) judgeOutcome(j *fsm.Job, out *pb.Outcome, isRepeatable bool) (recorded *pb.Outcome, moves bool) {
	isBlamed := isBlamedOnMachine(out)
	isSafe := !m.mayHaveStarted(j, out) || (isRepeatable && !j.AtMostOnce)
	isKeptByCancellation := j.Cancel != nil && m.level < fsm.CancelledMoveLevel
	shouldMove := isBlamed && isSafe && !isKeptByCancellation
	moves = shouldMove && j.Failures+1 < m.poolLimits(j.Pool).Attempts
	// A job does not move for a lack of room a second time.
	for _, a := range j.Attempts[:len(j.Attempts)-1] {
		if out.MachineFault == pb.MachineFault_MACHINE_FAULT_NO_ROOM && a.Outcome.GetMachineFault() == out.MachineFault {
			moves = false
		}
	}
	switch {
	case moves: // the worker's error, so that the job is retried
		out.Kind = workerError
	case isBlamed && out.Kind == workerError: // the job stays, so its command's failure is the result
		out.Kind = failed
	case !isResult(out) && j.Cancel == nil && mustKeepWork(j, out):
		out.Kind = workerError
	}
	return out, moves
}

// isHolderTrusted reports whether the worker of an ended attempt is still registered, and is not revoked.
func (m *Model) isHolderTrusted(j *fsm.Job, a *fsm.Attempt) bool {
	w, isKnown := m.workers[[2]string{j.Pool, a.Worker}]
	if !isKnown || w.Key != *a.Key || a.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED {
		return false
	}
	return !slices.ContainsFunc(m.caps, func(c *fsm.Capability) bool { return c.ID == w.Capability && c.Revoked != 0 })
}

// finishLate takes a report on an attempt that the cluster has ended, and reports whether it was of use.
func (m *Model) finishLate(j *fsm.Job, a *fsm.Attempt, c *pb.FinishAttempt) bool {
	if !m.isHolderTrusted(j, a) {
		return false
	}
	report := c.GetOutcome()
	counts := j.Waiting() && a == j.Last() && m.mayCountLate(a)
	switch {
	case counts && hasExited(report): // the report replaces the attempt's outcome
		exit := m.readReport(c, c.Facts.StoresFiles)
		if a.ArtifactsForfeited {
			exit = keepEvicted(exit, "the job was evicted before it had stored its files: "+a.Outcome.Message)
		}
		m.countLate(j, exit, c.Facts.IsRepeatable)
	case counts && isAwaiting(j) && m.tellsOfNoExit(report): // no result will come, so the wait ends
		a.Outcome = &pb.Outcome{Kind: a.Outcome.Kind, Message: a.Outcome.Message, Command: report.Command}
		m.continueJob(j, false)
	case hasExited(report): // too late to count; it is only recorded
		a.Late = proto.CloneOf(report)
		if report.Kind == succeeded {
			a.Late.Command = 0
		}
	default:
		return false
	}
	return true
}

// tellsOfNoExit reports whether a report says that the command never started, or was stopped.
func (m *Model) tellsOfNoExit(report *pb.Outcome) bool {
	return report.Command == notStarted || (report.Command == commandStopped && m.level >= fsm.StoppedLevel)
}

// countLate replaces the outcome of a waiting job's last attempt.
func (m *Model) countLate(j *fsm.Job, out *pb.Outcome, isRepeatable bool) {
	a := j.Last()
	if a.Outcome.Kind == pb.OutcomeKind_OUTCOME_WORKER_LOST && !isAwaiting(j) {
		j.Failures-- // the loss of the worker had used up an attempt
	}
	out, moves := m.judgeOutcome(j, out, isRepeatable)
	a.Outcome = out
	if m.level >= fsm.LateHintLevel && a.MadeCache() {
		m.correctHint(j, a)
	}
	isRetried := out.Kind == failed && slices.Contains(j.RetryExits, out.ExitCode)
	wantsRepeat := moves || isRetried || isRepeatableLoss(j, out)
	switch {
	case wantsRepeat && out.Kind == evicted: // the job goes on waiting, and an eviction uses up no attempt
	case wantsRepeat && j.Failures+1 < m.poolLimits(j.Pool).Attempts:
		j.Failures++
	default:
		m.continueJob(j, moves)
	}
}

// isRepeatableLoss reports whether an attempt has ended without a result, and its job may run again.
func isRepeatableLoss(j *fsm.Job, out *pb.Outcome) bool {
	return !isResult(out) && !mustKeepWork(j, out) && !j.AtMostOnce
}

// endWaitingAtMostOnce is called when a new epoch begins. It gives up on awaited artifacts, and finishes
// the waiting at-most-once jobs, since they may have run in the lost part of the state.
func (m *Model) endWaitingAtMostOnce() {
	for _, j := range m.jobsWhere(func(j *fsm.Job) bool { return j.Announced != nil }) {
		m.giveUpOnArtifacts(j)
	}
	jobs := m.jobsWhere(func(j *fsm.Job) bool { return j.AtMostOnce && j.Waiting() })
	slices.SortFunc(jobs, func(a, b *fsm.Job) int { return cmp.Compare(a.ID, b.ID) })
	for _, j := range jobs {
		m.refundCharge(j)
		m.finishJob(j, unknownBecause(pb.OutcomeKind_OUTCOME_LOST, "the cluster was restored to an earlier state"))
	}
}

func undeliveredOutcome(j *fsm.Job, out *pb.Outcome) *pb.Outcome {
	what := "the command succeeded, but its artifacts or output were not stored"
	why := "a concurrency key"
	if out.Command == stepSucceeded {
		what = "a step succeeded, but the worker could not finish the build"
	}
	if j.AtMostOnce {
		why = "--at-most-once"
	}
	message := fmt.Sprintf("%s (%s); a job with %s is not repeated", what, out.Message, why)
	return &pb.Outcome{Kind: workerError, Message: message, Command: out.Command, MachineFault: out.MachineFault}
}

func unknownOutcome(a *fsm.Attempt) *pb.Outcome {
	out := unknownBecause(pb.OutcomeKind_OUTCOME_LOST, a.Outcome.Message)
	if a.Outcome.Kind == workerError {
		out.Kind = workerError
		out.MachineFault = a.Outcome.MachineFault
	}
	return out
}

func unknownBecause(kind pb.OutcomeKind, why string) *pb.Outcome {
	message := "its outcome is unknown: the command may have run, and a job with --at-most-once is not repeated (" + why + ")"
	return &pb.Outcome{Kind: kind, Message: message, Command: pb.CommandState_COMMAND_STATE_UNKNOWN}
}
