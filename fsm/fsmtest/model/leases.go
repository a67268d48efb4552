package model

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// This file ends attempts and records their logs. A lease is a worker's right to run one attempt of a job.
// It ends by the worker's report (finishAttempt) or by the leader's decision (expireLease). continueJob
// then finishes or repeats the job. facts.go explains results, moves and late reports.

var workerOutcomes = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_CANCELLED,
	pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
}

// heldAttempt returns the job and attempt of a lease, or nil if the lease was not granted to the
// worker h.
func (m *Model) heldAttempt(lease uint64, h *pb.Holder) (*fsm.Job, *fsm.Attempt) {
	j, a := m.findAttempt(lease)
	if a == nil {
		return nil, nil
	}
	isHolder := j.Pool == h.GetPool() && a.Worker == h.GetWorker() && bytes.Equal(a.Key[:], h.GetKeySha256())
	if !isHolder {
		return nil, nil
	}
	return j, a
}

func (m *Model) finishAttempt(c *pb.FinishAttempt) fsm.Result {
	facts := c.GetFacts()
	kind := c.GetOutcome().GetKind()
	if !slices.Contains(workerOutcomes, kind) && (kind != evicted || facts == nil) {
		return refuse(fsm.Invalid)
	}
	j, a := m.heldAttempt(c.GetLease(), c.GetHolder())
	if a == nil {
		return refuse(fsm.Fenced)
	}
	r := fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Recorded: true}
	switch {
	case awaitsArtifactsOf(j, a):
		return m.finishAwaited(j, a, c)
	case m.beginsArtifactWait(j, a, c):
		m.beginArtifactWait(j, a, c)
		r.AwaitsArtifacts = true
	case a.Outcome == nil:
		m.endAttempt(j, a, m.readReport(c, facts.GetLacksFiles()), facts.GetIsRepeatable())
	case isReported(a.Outcome), facts != nil && a.Late != nil: // the worker has reported before
		r.Repeat = true
	case facts == nil || !m.finishLate(j, a, c): // the cluster has ended the attempt, and the report is of no use
		r = refuse(fsm.Fenced)
	}
	r.Outcome = a.Outcome
	return r
}

func (m *Model) expireLease(c *pb.ExpireLease) fsm.Result {
	if c.GetWhy() != pb.OutcomeKind_OUTCOME_WORKER_LOST && !isTakenFromWorker(c.GetWhy()) {
		return refuse(fsm.Invalid)
	}
	j, a := m.findAttempt(c.GetLease())
	forfeits := c.GetForfeitsArtifacts() && c.GetWhy() == evicted && m.level >= fsm.FinalEvictionLevel
	switch {
	case a != nil && forfeits && awaitsArtifactsOf(j, a):
		m.evictAwaitingJob(j, c.GetMessage())
	case a == nil || a.Outcome != nil:
		return refuse(fsm.Fenced)
	default:
		a.ArtifactsForfeited = forfeits
		m.endAttempt(j, a, &pb.Outcome{Kind: c.GetWhy(), Message: c.GetMessage()}, false)
	}
	return fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Outcome: a.Outcome}
}

// isTakenFromWorker reports whether the job was taken from a worker that did not fail.
func isTakenFromWorker(kind pb.OutcomeKind) bool {
	return kind == pb.OutcomeKind_OUTCOME_WORKER_REVOKED || kind == pb.OutcomeKind_OUTCOME_EVICTED
}

func (m *Model) endAttempt(j *fsm.Job, a *fsm.Attempt, out *pb.Outcome, isRepeatable bool) {
	out, moves := m.judgeOutcome(j, out, isRepeatable)
	m.recordEnd(j, a, out)
	m.continueJob(j, moves)
}

// recordEnd ends a running attempt, and leaves open what becomes of its job.
func (m *Model) recordEnd(j *fsm.Job, a *fsm.Attempt, out *pb.Outcome) {
	a.Outcome = out
	a.Ended = m.now
	// The build may still be running, so the attempt goes on holding its concurrency key.
	a.Held = j.Concurrency != "" && (!slices.Contains(workerOutcomes,
		out.GetKind()) || out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_RESTARTED)
	a.NeverStarted = m.level >= fsm.NeverStartedLevel && out.Command == notStarted
	if a.NeverStarted {
		a.Held = false
		m.undoHintUse(j, a)
	} else {
		m.learnDuration(j, a)
		m.rememberHintUse(j, a)
		m.correctHint(j, a)
	}
	m.correctCharge(j, a)
	m.emitEvent(fsm.Event{
		Kind:    fsm.AttemptEnded,
		Job:     j.ID,
		Attempt: a.No,
		Lease:   a.Lease,
		Pool:    j.Pool,
		Worker:  a.Worker,
		Client:  j.Client,
		Outcome: out.GetKind(),
	})
	j.Lease = 0
}

// continueJob finishes or repeats a job after its last attempt.
// moves says that the attempt has failed because of its machine. The first case that applies decides.
func (m *Model) continueJob(j *fsm.Job, moves bool) {
	a := j.Last()
	out := a.Outcome
	infrastructure := out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_LOST || out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR ||
		out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_RESTARTED
	wasInterrupted := infrastructure || isTakenFromWorker(out.GetKind())
	switch {
	case wasInterrupted && j.Cancel != nil:
		m.finishJob(j, &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_CANCELLED, Message: j.Cancel.Reason})
	case moves:
		m.retryOrFinish(j, out)
	case wasInterrupted && mustKeepWork(j, out):
		m.finishJob(j, undeliveredOutcome(j, out))
	case wasInterrupted && j.AtMostOnce && m.mayHaveStarted(j, out): // it must not start again, but a late report may tell its result
		if isReported(out) || !m.mayCountLate(a) {
			m.finishJob(j, unknownOutcome(a))
			return
		}
		m.awaitResult(j)
	case isTakenFromWorker(out.GetKind()): // this uses up no attempt
		m.requeueJob(j)
	case infrastructure:
		m.retryOrFinish(j, out)
	case out.GetKind() == pb.OutcomeKind_OUTCOME_FAILED && j.Cancel == nil && slices.Contains(j.RetryExits, out.GetExitCode()):
		m.retryOrFinish(j, out)
	default:
		m.finishJob(j, out)
	}
}

func (m *Model) awaitResult(j *fsm.Job) {
	j.State = backoff
	j.NotBefore = 0
	m.emitEvent(fsm.Event{Kind: fsm.JobBackoff, Job: j.ID, Pool: j.Pool, Client: j.Client})
}

// retryOrFinish counts a failure. It begins a back-off, which doubles each time, or finishes the job if its
// attempts are used up.
func (m *Model) retryOrFinish(j *fsm.Job, out *pb.Outcome) {
	limits := m.poolLimits(j.Pool)
	j.Failures++
	if j.Failures < limits.Attempts {
		wait := float64(limits.BackoffMs)
		for range j.Failures - 1 {
			wait *= 2
		}
		j.State = backoff
		j.NotBefore = m.now + min(int64(wait), limits.MaxBackoffMs)
		m.emitEvent(fsm.Event{Kind: fsm.JobBackoff, Job: j.ID, Pool: j.Pool, Client: j.Client})
		return
	}
	if out.GetKind() == pb.OutcomeKind_OUTCOME_FAILED {
		m.finishJob(j, out)
		return
	}
	message := "no attempt brought a result:"
	for i, a := range j.Attempts {
		if i > 0 {
			message += ";"
		}
		message += fmt.Sprintf(" %d on %s: %s", a.No, a.Worker, fsm.OutcomeName(a.Outcome.GetKind()))
		if why := a.Outcome.GetMessage(); why != "" {
			message += " (" + why + ")"
		}
	}
	kind := pb.OutcomeKind_OUTCOME_LOST
	if out.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_ERROR {
		kind = pb.OutcomeKind_OUTCOME_WORKER_ERROR
	}
	m.finishJob(j, &pb.Outcome{Kind: kind, Message: message})
}

func (m *Model) requeueJob(j *fsm.Job) {
	j.State = queued
	j.NotBefore = 0
	m.emitEvent(fsm.Event{Kind: fsm.JobQueued, Job: j.ID, Pool: j.Pool, Client: j.Client})
}

func (m *Model) endBackoffs() {
	due := m.jobsWhere(func(j *fsm.Job) bool { return j.State == backoff && !isAwaiting(j) && j.NotBefore <= m.now })
	slices.SortStableFunc(due, func(a, b *fsm.Job) int { return cmp.Compare(a.NotBefore, b.NotBefore) })
	for _, j := range due {
		m.requeueJob(j)
	}
}

func (m *Model) completeLog(c *pb.SealLog) fsm.Result {
	if len(c.GetHolders()) == 0 {
		return refuse(fsm.Invalid)
	}
	j, a := m.findAttempt(c.GetLease())
	if c.GetHolder() != nil {
		j, a = m.heldAttempt(c.GetLease(), c.GetHolder())
	}
	switch {
	case a == nil:
		return refuse(fsm.Fenced)
	case c.GetHolder() == nil && a.Outcome == nil:
		return refuse(fsm.Refused)
	case a.Log.GetExpired():
		return refuse(fsm.Expired)
	case a.Log != nil && (a.Log.GetBytes() != c.GetBytes() || !bytes.Equal(a.Log.GetSha256(), c.GetSha256())):
		return refuse(fsm.Conflict)
	}
	r := fsm.Result{Job: j.ID, Lease: a.Lease, Attempt: a.No, Worker: a.Worker, Repeat: a.Log != nil}
	if a.Log == nil {
		a.Log = &pb.LogInfo{Bytes: c.GetBytes(), Sha256: c.GetSha256(), Holders: c.GetHolders()}
		if m.level >= fsm.LogTimesLevel && len(c.GetTimes()) <= fsm.MaxLogTimesBytes {
			a.Log.Times = c.GetTimes()
		}
		if m.level >= fsm.LogLossLevel {
			a.Log.Loss = c.GetLoss()
		}
		m.emitAttemptEvent(fsm.LogSealed, j, a)
	}
	return r
}

func (m *Model) attemptOf(job uint64, no uint32) (*fsm.Job, *fsm.Attempt, fsm.Kind) {
	j, kind := m.findJob(job)
	if kind != "" {
		return nil, nil, kind
	}
	for i := range j.Attempts {
		if a := &j.Attempts[i]; uint32(a.No) == no {
			return j, a, ""
		}
	}
	if no == 0 {
		return nil, nil, fsm.Invalid
	}
	return nil, nil, fsm.NotFound
}

func (m *Model) moveLog(c *pb.MoveLog) fsm.Result {
	if len(c.GetHolders()) == 0 {
		return refuse(fsm.Invalid)
	}
	j, a, kind := m.attemptOf(c.GetJob(), c.GetAttempt())
	switch {
	case kind != "":
		return refuse(kind)
	case a.Log == nil:
		return refuse(fsm.Refused)
	case a.Log.GetExpired():
		return refuse(fsm.Expired)
	case slices.Equal(a.Log.GetHolders(), c.GetHolders()):
		return fsm.Result{Job: j.ID, Attempt: a.No, Repeat: true}
	}
	a.Log = &pb.LogInfo{
		Bytes:   a.Log.GetBytes(),
		Sha256:  a.Log.GetSha256(),
		Holders: c.GetHolders(),
		Times:   a.Log.GetTimes(),
		Loss:    a.Log.GetLoss(),
	}
	m.emitAttemptEvent(fsm.LogMoved, j, a)
	return fsm.Result{Job: j.ID, Attempt: a.No}
}

func (m *Model) expireLog(c *pb.ExpireLog) fsm.Result {
	j, a, kind := m.attemptOf(c.GetJob(), c.GetAttempt())
	switch {
	case kind != "":
		return refuse(kind)
	case a.Outcome == nil:
		return refuse(fsm.Refused)
	case a.Log.GetExpired():
		return fsm.Result{Job: j.ID, Attempt: a.No, Repeat: true}
	}
	a.Log = &pb.LogInfo{Bytes: a.Log.GetBytes(), Sha256: a.Log.GetSha256(), Expired: true}
	m.emitAttemptEvent(fsm.LogExpired, j, a)
	return fsm.Result{Job: j.ID, Attempt: a.No}
}

func (m *Model) emitAttemptEvent(kind fsm.EventKind, j *fsm.Job, a *fsm.Attempt) {
	m.emitEvent(fsm.Event{Kind: kind, Job: j.ID, Attempt: a.No, Lease: a.Lease, Pool: j.Pool, Worker: a.Worker, Client: j.Client})
}
