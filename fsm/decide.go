package fsm

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// ending holds the facts about the end of an attempt. Commands from before FactsLevel give it only
// an outcome, without the command's state and the machine's fault.
type ending struct {
	outcome      *pb.Outcome
	isReported   bool // the worker has ended the attempt itself, so it has nothing more to report
	isRepeatable bool // the spec allows a failed build to run again on another machine

	announced *pb.AnnouncedExit // set if the worker is about to store the artifacts, and then to report the result

	forfeitsArtifacts bool // it was evicted, and its job does not wait for its artifacts
	isCancelled       bool // a cancellation ends the job next, if the job would run again
}

// sequel is what happens to a job after an attempt.
type sequel int

const (
	finish      sequel = iota // the job finishes with the verdict's result
	giveUp                    // the job has used up its attempts, and finishes
	retry                     // the job runs again after a back-off, and has used up an attempt
	requeue                   // the job returns to its old place in the backlog, at no cost
	awaitResult               // the job does not run again while it waits for a late result
)

// verdict is the decision about an ended attempt.
type verdict struct {
	sequel  sequel
	attempt *pb.Outcome // what is recorded for the attempt
	result  *pb.Outcome // with finish: the job's outcome
}

// decideSequel decides what follows the last attempt of a job. Nothing else decides whether a job
// runs again. It changes nothing, and the first rule that matches applies.
func (s *State) decideSequel(j *Job, e ending) verdict {
	out := e.outcome
	last := j.Last()
	if e.announced != nil {
		return verdict{sequel: awaitResult, attempt: out}
	}
	p, _ := s.pools.get(j.Pool)
	retryOrGiveUp := retry
	if j.Failures+1 >= p.Limits().Attempts {
		retryOrGiveUp = giveUp
	}
	// The part of the log that a restore has lost may have granted the job again.
	mayHaveStarted := out.GetCommand() != pb.CommandState_COMMAND_STATE_NOT_STARTED || (j.AtMostOnce && s.BeforeRestore(last.Lease))

	// A failure that the machine explains moves the job, if that is safe. Otherwise it is the result.
	if isBlamedOnMachine(out) {
		mayMove := !mayHaveStarted || (e.isRepeatable && !j.AtMostOnce)
		// A job that finds no room twice has probably filled the disks itself.
		if hadNoRoom(out) && slices.ContainsFunc(j.Attempts[:len(j.Attempts)-1], func(a Attempt) bool { return hadNoRoom(a.Outcome) }) {
			mayMove = false
		}
		wouldMove := mayMove && retryOrGiveUp == retry
		if wouldMove && j.Cancel == nil {
			return verdict{sequel: retry, attempt: withKind(out, pb.OutcomeKind_OUTCOME_WORKER_ERROR)}
		}
		if wouldMove && s.level >= CancelledMoveLevel {
			return verdict{sequel: finish, attempt: withKind(out, pb.OutcomeKind_OUTCOME_WORKER_ERROR), result: cancelledOutcome(j)}
		}
		if !isResult(out.GetKind()) {
			out = withKind(out, pb.OutcomeKind_OUTCOME_FAILED)
		}
	}
	mustNotRepeat := j.AtMostOnce && mayHaveStarted
	switch kind := out.GetKind(); {
	case kind == pb.OutcomeKind_OUTCOME_FAILED && j.Cancel == nil && slices.Contains(j.RetryExits, out.GetExitCode()):
		return verdict{sequel: retryOrGiveUp, attempt: out}
	case isResult(kind):
		return verdict{sequel: finish, attempt: out, result: out}
	case j.Cancel != nil:
		return verdict{sequel: finish, attempt: out, result: cancelledOutcome(j)}
	case hasDoneWork(out) && (j.AtMostOnce || j.Concurrency != ""):
		return verdict{sequel: finish, attempt: withKind(out, pb.OutcomeKind_OUTCOME_WORKER_ERROR), result: undeliveredOutcome(j, out)}
	case mustNotRepeat && !e.isReported && s.mayBringLateResult(last.Lease, out):
		return verdict{sequel: awaitResult, attempt: out}
	case mustNotRepeat:
		return verdict{sequel: finish, attempt: out, result: unknownOutcome(out)}
	case kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED, kind == pb.OutcomeKind_OUTCOME_EVICTED, e.isCancelled:
		return verdict{sequel: requeue, attempt: out}
	}
	return verdict{sequel: retryOrGiveUp, attempt: out}
}

// isBlamedOnMachine reports whether an outcome is a failure of the build that its machine explains.
// A worker that expects the job to move reports such a failure as its own error.
func isBlamedOnMachine(out *pb.Outcome) bool {
	if out.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_UNSPECIFIED {
		return false
	}
	switch out.GetKind() {
	case pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_TIMED_OUT:
		return true
	case pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return out.GetCommand() == pb.CommandState_COMMAND_STATE_FAILED
	}
	return false
}

func hadNoRoom(out *pb.Outcome) bool {
	return out.GetMachineFault() == pb.MachineFault_MACHINE_FAULT_NO_ROOM
}

// hasDoneWork reports whether the command, or one of its steps, is known to have succeeded.
func hasDoneWork(out *pb.Outcome) bool {
	return out.GetCommand() == pb.CommandState_COMMAND_STATE_SUCCEEDED || out.GetCommand() == pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED
}

// isResult reports whether an outcome is the build's own, so that trying again would not help.
func isResult(kind pb.OutcomeKind) bool {
	switch kind {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED,
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_CANCELLED:
		return true
	}
	return false
}

func withKind(out *pb.Outcome, kind pb.OutcomeKind) *pb.Outcome {
	changed := proto.CloneOf(out)
	changed.Kind = kind
	return changed
}

func cancelledOutcome(j *Job) *pb.Outcome {
	return &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: j.Cancel.Reason}
}

// The texts below are stored, so they must never change.

// undeliveredOutcome returns the outcome of a job whose command has done work that must not be
// repeated, although the attempt has no result.
func undeliveredOutcome(j *Job, out *pb.Outcome) *pb.Outcome {
	what := "the command succeeded, but its artifacts or output were not stored"
	if out.GetCommand() == pb.CommandState_COMMAND_STATE_STEP_SUCCEEDED {
		what = "a step succeeded, but the worker could not finish the build"
	}
	why := "a concurrency key"
	if j.AtMostOnce {
		why = "--at-most-once"
	}
	message := what + " (" + cmp.Or(out.GetMessage(), OutcomeName(out.GetKind())) + "); a job with " + why + " is not repeated"
	return &pb.Outcome{
		Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR, Message: clipText(message, MaxReasonLen),
		Command: out.GetCommand(), MachineFault: out.GetMachineFault(),
	}
}

// unknownOutcome returns the outcome of an at-most-once job whose attempt has ended with out, and has
// no result.
func unknownOutcome(out *pb.Outcome) *pb.Outcome {
	unknown := unknownOutcomeBecause(cmp.Or(out.GetMessage(), OutcomeName(out.GetKind())))
	if out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR {
		unknown.Kind = out.GetKind()
		unknown.MachineFault = out.GetMachineFault()
	}
	return unknown
}

func unknownOutcomeBecause(why string) *pb.Outcome {
	message := "its outcome is unknown: the command may have run, and a job with --at-most-once is not repeated (" + why + ")"
	return &pb.Outcome{
		Kind:    pb.OutcomeKind_OUTCOME_LOST,
		Message: clipText(message, MaxReasonLen),
		Command: pb.CommandState_COMMAND_STATE_UNKNOWN,
	}
}
