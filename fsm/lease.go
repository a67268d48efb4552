package fsm

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
)

// A lease is a worker's right to run one attempt of a job. grantLease begins it. It ends once, in one of
// two ways: the worker reports an outcome (finishAttempt), or the leader takes the job away (expireLease).
// Both lead to endMeasuredAttempt, which records the outcome and finishes or repeats the job. A report that
// arrives after the leader has ended the lease is late, and may still give the job its result.
//
// A report's facts are what the leader adds because the state cannot know it, such as whether the job's
// spec allows a repeat. A command is refused as Fenced if its lease gives the sender no such right.

// grantLease grants a queued job to a worker, unless either has changed since the leader
// decided.
func (s *State) grantLease(c *pb.GrantLease) Result {
	j, r := s.findJob(JobID(c.GetJob()))
	if r != nil {
		return Result{Refusal: r}
	}
	reservation := reservationOf(c.GetReservation())
	w, r := s.checkGrant(j, c.GetWorker(), c.GetLeashMs(), reservation)
	if r != nil {
		return Result{Refusal: r}
	}
	next := cloneJob(j)
	s.tradePlaces(j, next, JobID(c.GetInPlaceOf()))
	return s.startAttempt(j, next, w, c.GetLeashMs(), reservation)
}

func (s *State) checkGrant(j *Job, worker string, renewalTimeout int64, reservation *Reservation) (*Worker, *Refusal) {
	if j.State != pb.JobState_JOB_STATE_QUEUED {
		return nil, refusal(Refused, "job %d is not queued: its state is %s", j.ID, StateName(j.State))
	}
	w, ok := s.lookupWorker(j.Pool, worker)
	if !ok {
		return nil, refusal(Refused, "worker %s is not registered in pool %s", quote(worker), j.Pool)
	}
	if r := s.checkNotPaused(w); r != nil {
		return nil, r
	}
	if r := w.checkSlots(j, reservation); r != nil {
		return nil, r
	}
	for _, l := range j.Labels {
		if !slices.Contains(w.Labels, l) {
			return nil, refusal(Refused, "job %d requires label %s=%s, which worker %s does not have", j.ID, l.Name, l.Value, w.Name)
		}
	}
	if r := s.checkRunningLimits(j, renewalTimeout); r != nil {
		return nil, r
	}
	return w, nil
}

// startAttempt grants j to a worker. j replaces the record old, which is nil for a new job.
func (s *State) startAttempt(old, j *Job, w *Worker, renewalTimeout int64, reservation *Reservation) Result {
	a := Attempt{No: 1, Lease: s.nextLease(), Worker: w.Name, Key: w.key, Started: s.now, Reservation: reservation}
	if last := j.Last(); last != nil {
		a.No = last.No + 1
	}
	if j.Concurrency != "" {
		a.RenewalTimeout = renewalTimeout
	}
	if j.Hint != "" {
		a.Cached = s.recordHint(j.Pool, j.Hint, w.Name, a.Lease)
	}
	s.markChargeUsed(j)
	kept := j.Attempts
	if len(kept) == MaxAttempts {
		s.leases.del(kept[0].Lease)
		kept = kept[1:]
	}
	j.State = pb.JobState_JOB_STATE_RUNNING
	j.Lease = a.Lease
	j.Attempts = append(slices.Clip(kept), a) // a new array, since records never change
	s.leases.set(a.Lease, j.ID)
	s.storeJob(old, j)
	s.changeWorker(w.Pool, w.Name).addLease(j)
	s.emitEvent(Event{
		Kind: LeaseGranted, Job: j.ID, Attempt: a.No, Lease: a.Lease, Pool: j.Pool, Worker: w.Name,
		Client: j.Client,
	})
	return Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: w.Name}
}

// finishAttempt records how an attempt ended. If it is repeated, it returns the same answer as
// long as the attempt is kept.
func (s *State) finishAttempt(c *pb.FinishAttempt) Result {
	id := LeaseID(c.GetLease())
	kind := c.GetOutcome().GetKind()
	facts := c.GetFacts()
	isHandedBack := kind == pb.OutcomeKind_OUTCOME_EVICTED && facts != nil // the worker itself gives the job up
	if !isWorkerOutcome(kind) && !isHandedBack {
		return refuse(Invalid, "finish lease %d: a worker cannot report the outcome %q", id, OutcomeName(kind))
	}
	j, a, r := s.heldAttempt(id, c.GetHolder())
	if r != nil {
		return Result{Refusal: r}
	}
	done := Result{Job: j.ID, Lease: id, Attempt: a.No, Worker: a.Worker, Recorded: true, Outcome: a.Outcome}
	reported := s.withinLevel(c.GetOutcome())
	switch {
	case j.awaitsArtifactsOf(id): // an earlier report has told of the exit, and the job waits for the files
		return s.finishAwaited(j, reported, facts)
	case s.shouldAwaitArtifacts(j, a, reported, facts):
		return s.awaitArtifacts(j, reported, facts)
	case a.Outcome == nil: // the usual case: the attempt is running
		e := endingOf(reported, facts, facts.GetLacksFiles())
		done.Outcome = s.endMeasuredAttempt(j, e, measurementsOf(reported))
	case a.wasReported():
		done.Repeat = true
	case facts == nil: // before FactsLevel, late reports did not count
		return refuseEndedLease(a)
	default:
		return s.finishLate(j, a, reported, facts)
	}
	return done
}

func refuseEndedLease(a *Attempt) Result {
	r := refuse(Fenced, "lease %d has already ended: %s", a.Lease, OutcomeName(a.Outcome.GetKind()))
	r.Outcome = a.Outcome
	return r
}

// wasReported reports whether the outcome of an ended attempt is its worker's, and not the cluster's.
func (a *Attempt) wasReported() bool {
	return isWorkerOutcome(a.Outcome.GetKind()) || a.Outcome.GetCommand() != pb.CommandState_COMMAND_STATE_UNSPECIFIED
}

// endingOf returns the facts of a worker's report. lacksFiles says that the cluster does not have
// the files that the attempt was to store. facts is nil for a command from before FactsLevel.
func endingOf(reported *pb.Outcome, facts *pb.FinishFacts, lacksFiles bool) ending {
	if facts == nil && hasFacts(reported) {
		reported = proto.CloneOf(reported)
		reported.Command = 0
		reported.MachineFault = 0
	}
	out := outcomeOf(reported)
	switch kind := out.GetKind(); {
	case kind == pb.OutcomeKind_OUTCOME_EVICTED && out.Command == pb.CommandState_COMMAND_STATE_UNSPECIFIED:
		out.Command = pb.CommandState_COMMAND_STATE_UNKNOWN // a command state marks the eviction as the worker's own report
	case lacksFiles && kind == pb.OutcomeKind_OUTCOME_SUCCEEDED:
		// As with an eviction, the worker is not at fault.
		out = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_EVICTED, Message: lostFilesMessage, Command: pb.CommandState_COMMAND_STATE_SUCCEEDED}
	case lacksFiles && isResult(kind):
		out.Message = clipText(strings.TrimPrefix(out.Message+"; "+lostFilesMessage, "; "), MaxReasonLen)
	}
	return ending{outcome: out, isReported: true, isRepeatable: facts.GetIsRepeatable()}
}

// lostFilesMessage is stored, so it must never change.
const lostFilesMessage = "the cluster has lost the artifacts of this attempt"

func hasFacts(o *pb.Outcome) bool { return o.GetCommand() != 0 || o.GetMachineFault() != 0 }

// expireLease ends a lease that the leader has taken away from its worker.
func (s *State) expireLease(c *pb.ExpireLease) Result {
	id := LeaseID(c.GetLease())
	why := c.GetWhy()
	switch why {
	case pb.OutcomeKind_OUTCOME_WORKER_LOST, pb.OutcomeKind_OUTCOME_WORKER_REVOKED, pb.OutcomeKind_OUTCOME_EVICTED:
	default:
		return refuse(Invalid, "expire lease %d: %q is not a valid reason", id, OutcomeName(why))
	}
	forfeitsArtifacts := c.GetForfeitsArtifacts() && why == pb.OutcomeKind_OUTCOME_EVICTED && s.level >= FinalEvictionLevel
	j, a, ok := s.Attempt(id)
	if ok && forfeitsArtifacts && j.awaitsArtifactsOf(id) {
		return s.evictAwaitingJob(j, c.GetMessage())
	}
	if !ok || a.Outcome != nil {
		return refuse(Fenced, "lease %d has already ended", id)
	}
	out := &pb.Outcome{Kind: why, Message: clipText(c.GetMessage(), MaxReasonLen)}
	no := a.No
	worker := a.Worker
	s.endMeasuredAttempt(j, ending{outcome: out, forfeitsArtifacts: forfeitsArtifacts}, "")
	return Result{Job: j.ID, Lease: id, Attempt: no, Worker: worker, Outcome: out}
}

// endAttempt takes the running attempt away from its worker.
func (s *State) endAttempt(j *Job, out *pb.Outcome) {
	s.endMeasuredAttempt(j, ending{outcome: out}, "")
}

// endMeasuredAttempt ends the running attempt, frees the worker's slots, and returns the outcome that
// it has recorded. decideSequel says what happens to the job.
func (s *State) endMeasuredAttempt(j *Job, e ending, m Phases) *pb.Outcome {
	v := s.decideSequel(j, e)
	out := v.attempt
	next := cloneJobAndAttempts(j)
	next.Lease = 0
	next.Announced = e.announced
	a := next.Last()
	a.Ended = s.now
	a.Outcome = out
	a.Phases = m
	a.NeverStarted = s.hasNeverStarted(e)
	a.ArtifactsForfeited = e.forfeitsArtifacts
	s.recordHintOutcome(j, a)
	s.learnDuration(j, a)
	s.correctCharge(j, a)
	s.holdConcurrencyKey(next, a)
	s.changeWorker(j.Pool, a.Worker).removeLease(j)
	s.emitEvent(Event{
		Kind: AttemptEnded, Job: j.ID, Attempt: a.No, Lease: a.Lease, Pool: j.Pool, Worker: a.Worker,
		Client: j.Client, Outcome: out.GetKind(),
	})
	s.followVerdict(j, next, v)
	s.settleArtifacts(next, a)
	return out
}

// hasNeverStarted reports whether the worker has ended a running attempt before its command had started.
// Such an attempt holds no concurrency key, has made no cache, and says nothing about a build's duration.
// If the cluster has ended the attempt, a later report changes none of that.
func (s *State) hasNeverStarted(e ending) bool {
	return s.level >= NeverStartedLevel && e.isReported && e.outcome.GetCommand() == pb.CommandState_COMMAND_STATE_NOT_STARTED
}

// heldAttempt returns the attempt of a lease, if the holder is the worker that got it.
func (s *State) heldAttempt(id LeaseID, h *pb.Holder) (*Job, *Attempt, *Refusal) {
	j, a, ok := s.Attempt(id)
	if !ok {
		return nil, nil, refusal(Fenced, "lease %d is unknown: it never existed, or its job has been removed", id)
	}
	if j.Pool != h.GetPool() || !a.HeldBy(h.GetWorker(), h.GetKeySha256()) {
		return nil, nil, refusal(Fenced, "lease %d does not belong to worker %s in pool %s with this instance key",
			id, quote(h.GetWorker()), quote(h.GetPool()))
	}
	return j, a, nil
}

// isWorkerOutcome reports whether only a worker can end an attempt with this outcome.
func isWorkerOutcome(kind pb.OutcomeKind) bool {
	switch kind {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_CANCELLED,
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		return true
	}
	return false
}

// successOutcome is shared by all successful attempts.
var successOutcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_SUCCEEDED}

// clipAndCopy returns a copy of a command's text, shortened to a limit.
func clipAndCopy(s string, limit int) string { return strings.Clone(clipText(s, limit)) }

// outcomeOf copies the parts of a reported outcome that this version knows, within their
// limits.
func outcomeOf(c *pb.Outcome) *pb.Outcome {
	hasText := c.GetSignal() != "" || c.GetMessage() != "" || c.GetOutput() != ""
	isPlain := c.GetExitCode() == 0 && !hasText && !c.GetLackedGitObject() && !hasFactsOfCIRun(c)
	if c.GetKind() == successOutcome.Kind && isPlain {
		return successOutcome
	}
	command := c.GetCommand()
	if c.GetKind() == successOutcome.Kind {
		command = pb.CommandState_COMMAND_STATE_UNSPECIFIED // the kind says it all
	}
	return &pb.Outcome{
		Kind: c.GetKind(), ExitCode: c.GetExitCode(), Signal: clipAndCopy(c.GetSignal(), MaxValueLen),
		Message: clipAndCopy(c.GetMessage(), MaxReasonLen), Output: clipAndCopy(c.GetOutput(), MaxOutputLen),
		MemoryKill: c.GetMemoryKill(), Command: command, MachineFault: c.GetMachineFault(), LackedGitObject: c.GetLackedGitObject(),
		ServerWait: copyServerWait(c.GetServerWait()), StepChanges: copyStepChanges(c.GetStepChanges()),
		ChangedSources: copyChangedSources(c.GetChangedSources()), UnchangedCaches: copyUnchangedCaches(c.GetUnchangedCaches()),
	}
}

func copyServerWait(w *pb.ServerWait) *pb.ServerWait {
	if w == nil {
		return nil
	}
	return &pb.ServerWait{Subject: w.Subject, LimitMs: w.LimitMs, HasWorked: w.HasWorked, IsPublic: w.IsPublic}
}
