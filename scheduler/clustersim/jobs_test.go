//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	maxOpenJobs  = 10 // that the clients wait for at once
	attemptLimit = 3  // a pool's default
)

// job is what a client knows about one submit. Only the director changes it.
type job struct {
	request *pb.SubmitRequest
	source  *source   // nil: the job has no upload
	id      fsm.JobID // 0: not acknowledged
	refused time.Time // zero: the cluster has not refused it
	result  *pb.Job   // as its client saw it at the end
	holders []string  // the nodes that had its log when that became complete

	onAcknowledged func()
}

func (j *job) isRefused() bool { return !j.refused.IsZero() }
func (j *job) isOpen() bool    { return !j.isRefused() && j.result == nil }

func (j *job) lastAttempt() *pb.Attempt { return j.result.Attempts[len(j.result.Attempts)-1] }
func (j *job) lastLease() uint64        { return j.lastAttempt().Lease }

func (l *clusterLevel) submitNextJob(d *dice) {
	open := slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool { return !j.isOpen() })
	if l.isClosing || l.w.isIdle || len(open) >= maxOpenJobs {
		return
	}
	spec := newSpec(d.between(10*time.Millisecond, l.w.beats(40)), d.chance(0.2))
	spec.AtMostOnce = d.chance(0.25)
	if d.chance(0.2) {
		spec.GetCommand().Argv = append(spec.GetCommand().Argv, failArgument)
	}
	spec.CacheHint = l.chooseHint(d)
	var upload *source
	if d.chance(l.w.fileShare) {
		upload = l.addFiles(spec, d)
	}
	l.submitWithSource(spec, upload)
	if len(open) > 0 && d.chance(0.3) {
		go l.checkExplanation(pick(d, open...).id)
	}
}

// submitJob starts a client that submits a job and watches it.
func (l *clusterLevel) submitJob(takes time.Duration, hasKey bool) *job {
	return l.submitSpec(newSpec(takes, hasKey))
}

func newSpec(takes time.Duration, hasKey bool) *pb.JobSpec {
	spec := &pb.JobSpec{Kind: &pb.JobSpec_Command{Command: &pb.CommandJob{Argv: []string{takes.String()}}}}
	if hasKey {
		spec.Concurrency = &pb.Concurrency{Key: "deploy", Most: 1}
	}
	return spec
}

func (l *clusterLevel) submitSpec(spec *pb.JobSpec) *job { return l.submitWithSource(spec, nil) }

func (l *clusterLevel) submitWithSource(spec *pb.JobSpec, upload *source) *job {
	key := &pb.RequestKey{Id: fmt.Sprint("request-", len(l.jobs)), CreatedMs: time.Now().UnixMilli()}
	j := &job{request: &pb.SubmitRequest{Pool: poolName, Spec: spec, Key: key}, source: upload, onAcknowledged: func() {}}
	l.jobs = append(l.jobs, j)
	go l.runClient(j)
	return j
}

func (l *clusterLevel) uploadAndSubmit(ctx context.Context, j *job) (*pb.SubmitReply, error) {
	if j.source != nil {
		if err := l.uploadSource(ctx, j.source, j.request.Spec); err != nil {
			return nil, err
		}
	}
	return l.submitter.Submit(ctx, j.request)
}

// isAtLimit reports whether one of the pool's limits explains an error.
func (l *clusterLevel) isAtLimit(j *job, err error) bool {
	switch client.Reason(err) {
	case reason.Full:
		return strings.Contains(err.Error(), fmt.Sprintf("limit of %d waiting job", l.w.maxQueued)) || l.w.namesStorageLimit(err.Error())
	case reason.NotFound, reason.Expired: // A donor may be evicted until its job is submitted. The CLI then uploads again.
		return l.w.storageLimit > 0 && j.source != nil && j.source.borrows
	}
	return false
}

func (l *clusterLevel) runClient(j *job) {
	w, ctx := l.w, context.Background()
	reply, err := l.uploadAndSubmit(ctx, j)
	if l.isAtLimit(j, err) {
		w.count("refusals")
		w.after(0, func() { j.refused = time.Now() })
		return
	}
	if err != nil {
		w.abort("submit-fails", "%s: %v", j.request.Key.Id, err)
	}
	id := fsm.JobID(reply.Job)
	w.note("%s is acknowledged as job %v", j.request.Key.Id, id)
	w.count("jobs")
	w.after(0, func() {
		j.id = id
		j.onAcknowledged()
	})
	result := &pb.Job{}
	err = l.submitter.Watch(ctx, &pb.WatchRequest{Id: reply.Job}, func(event *pb.JobEvent) error {
		if event.Job != nil {
			result = event.Job
		}
		return nil
	})
	if err != nil {
		w.abort("watch-fails", "job %v: %v", id, err)
	}
	again, err := l.submitter.Submit(ctx, j.request)
	isKeyForgotten := err != nil && time.Now().UnixMilli()-j.request.Key.CreatedMs > fsm.KeyWindow
	if !isKeyForgotten && (err != nil || again.Job != reply.Job) {
		w.report("not-idempotent", "the request of job %v, repeated, gets %v, %v", id, again, err)
	}
	w.after(0, func() { j.result = result })
}

// checkExplanation checks that the cluster says why a job waits.
func (l *clusterLevel) checkExplanation(id fsm.JobID) {
	if id == 0 {
		return
	}
	reply, err := l.submitter.Jobs().Explain(context.Background(), &pb.ExplainRequest{Id: uint64(id)})
	if err != nil || reply.Why == "" {
		l.w.report("no-explanation", "job %v: %v, %v", id, reply, err)
	}
}

func cancelJob(f *activeFault) func() {
	l := f.w.level.(*clusterLevel)
	open := slices.DeleteFunc(slices.Clone(l.jobs), func(j *job) bool { return j.id == 0 || !j.isOpen() })
	if len(open) == 0 {
		return f.skip()
	}
	id := pick(f.dice, open...).id
	f.title = fmt.Sprint("cancel job ", id)
	go l.requestCancellation(id)
	return nil
}

func (l *clusterLevel) requestCancellation(id fsm.JobID) {
	_, err := l.admin.Jobs().Cancel(context.Background(), &pb.CancelRequest{Id: uint64(id)})
	l.w.note("cancel job %v: %v", id, err)
}

// inspectJobs checks the limit of the queue, and notes who has each complete log.
func (l *clusterLevel) inspectJobs(state *fsm.State) {
	queued := 0
	for _, j := range l.jobs {
		if j.id == 0 || j.holders != nil {
			continue
		}
		stored, err := state.Job(j.id)
		switch {
		case err != nil: // a former leader may not have the job
		case stored.Waiting() && stored.Last() == nil:
			queued++
		case stored.Outcome != nil && stored.Last() != nil && stored.Last().Log != nil:
			j.holders = slices.Clone(stored.Last().Log.Holders)
			l.checkStoredResults(state, stored)
		}
	}
	if queued > l.w.maxQueued {
		l.w.report("unbounded", "%d new jobs wait, and the limit is %d", queued, l.w.maxQueued)
	}
}

// findUnfinishedJob describes a job that is not over yet, or returns "".
func (l *clusterLevel) findUnfinishedJob(state *fsm.State) string {
	for _, j := range l.jobs {
		if j.isRefused() {
			continue
		}
		if j.id == 0 {
			return j.request.Key.Id + " has no answer"
		}
		stored, err := state.Job(j.id)
		switch {
		case err != nil:
			l.w.abort("job-lost", "job %v: %v", j.id, err)
		case stored.State != pb.JobState_JOB_STATE_SETTLED:
			return fmt.Sprintf("job %v is %v", j.id, stored.State)
		case j.result == nil:
			return fmt.Sprintf("the client of job %v has not heard of its end", j.id)
		case stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED && stored.Last().Log == nil:
			return fmt.Sprintf("the log of job %v is not complete", j.id)
		}
		if unreported := l.findUnreportedExit(stored); unreported != "" {
			return unreported
		}
	}
	return ""
}

// verifyJobs compares the last state with what the clients were told, and with the builds that ran.
func (l *clusterLevel) verifyJobs(state *fsm.State) {
	l.inspectJobs(state)
	unmatched := map[string]*job{}
	for _, j := range l.jobs {
		unmatched[j.request.Key.Id] = j
	}
	for stored := range state.AllJobs() {
		j := unmatched[stored.RequestKey]
		delete(unmatched, stored.RequestKey)
		switch {
		case stored.Pool == witnessPool:
		case j != nil && j.id == stored.ID:
			l.verifyAttempts(j, stored)
			l.verifyExits(stored)
			l.verifyResult(j, stored)
		case j != nil && j.isRefused() && l.w.couldDelayTraffic(time.UnixMilli(j.request.Key.CreatedMs), j.refused):
			l.w.count("late-submits") // an earlier try has arrived after the refusal; see docs/reference/known-issues.md
		default:
			l.w.report("extra-job", "no client was told that %s is job %v", stored.RequestKey, stored.ID)
		}
	}
	for key, j := range unmatched {
		if !j.isRefused() {
			l.w.report("job-lost", "%s was acknowledged as job %v", key, j.id)
		}
	}
}

func (l *clusterLevel) verifyAttempts(j *job, stored *fsm.Job) {
	for i := 1; i < len(stored.Attempts); i++ {
		earlier := stored.Attempts[i-1]
		l.w.count("repeats")
		if stored.Attempts[i].Lease <= earlier.Lease {
			l.w.report("lease-went-back", "job %v has lease %d after %d", j.id, stored.Attempts[i].Lease, earlier.Lease)
		}
		if l.waits.wasGivenBack(&earlier) {
			continue
		}
		// A worker kills a job with a key if the cluster has no leader for long.
		if j.request.Spec.Concurrency == nil && !l.w.couldDelayTraffic(time.UnixMilli(earlier.Started), time.UnixMilli(earlier.Ended)) {
			l.w.report("build-repeated", "job %v, although its worker could be heard: %v", j.id, earlier.Outcome)
		}
	}
}

// verifyExits compares a job's attempts with the exits of their builds.
func (l *clusterLevel) verifyExits(stored *fsm.Job) {
	for i := range stored.Attempts {
		a := &stored.Attempts[i]
		b, hasStarted := l.builds.findBuild(a.Lease)
		known := a.Outcome
		if a.Late != nil {
			known = a.Late
			l.w.count("too-late-results")
		}
		isExit := known.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED || known.Kind == pb.OutcomeKind_OUTCOME_FAILED
		switch {
		case hasStarted && known.Command == pb.CommandState_COMMAND_STATE_NOT_STARTED:
			l.w.report("start-denied", "job %v, attempt %d has started: %v", stored.ID, a.No, known)
		case known.Command == pb.CommandState_COMMAND_STATE_STOPPED && b.exit != pb.OutcomeKind_OUTCOME_UNSPECIFIED:
			l.w.report("false-stop", "job %v, attempt %d has %v, and its build %v", stored.ID, a.No, known, b.exit)
		case known.Kind == pb.OutcomeKind_OUTCOME_FAILED && l.visits.findVisit(a.Lease).hasLackedAccess:
			// The job had no other worker or attempt left.
		case isExit && l.exitOf(known) != b.exit:
			l.w.report("false-exit", "job %v, attempt %d has %v, and its build %v", stored.ID, a.No, known.Kind, b.exit)
		case b.task.Spec.GetArtifacts() != nil && known.Kind == pb.OutcomeKind_OUTCOME_CANCELLED && known.Command == pb.CommandState_COMMAND_STATE_FAILED:
			// The job was cancelled before its artifacts were stored, and the exit is on record.
		case b.isRecorded && !isExit && !l.mayRefuseExit(a):
			l.w.report("exit-lost", "job %v, attempt %d has %v, and its build %v", stored.ID, a.No, known, b.exit)
		case isExit && a.Late == nil && (a != stored.Last() || stored.Outcome.Kind != known.Kind):
			l.w.report("exit-ignored", "job %v has %v, although attempt %d had %v", stored.ID, stored.Outcome, a.No, known.Kind)
		case a.Late != nil && isExit && a != stored.Last() && b.isKnownAtGrantOf(&stored.Attempts[i+1]) && !b.mayBeEvictedAfterHello(a):
			l.w.report("exit-ignored", "job %v runs again on %s, which had the result of attempt %d", stored.ID, a.Worker, a.No)
		case a.Late != nil && a == stored.Last() && !endedWithoutResult(stored):
			l.w.report("exit-ignored", "job %v has %v, and a late result of its last attempt", stored.ID, stored.Outcome)
		}
	}
}

func endedWithoutResult(stored *fsm.Job) bool {
	return stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_LOST || stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_CANCELLED
}

// findUnreportedExit describes an exit that a worker has recorded and the cluster does not know yet, or returns "".
func (l *clusterLevel) findUnreportedExit(stored *fsm.Job) string {
	for _, a := range stored.Attempts {
		b, _ := l.builds.findBuild(a.Lease)
		if b.isRecorded && a.Late == nil && wasEndedByCluster(&a) && !l.mayRefuseExit(&a) {
			return fmt.Sprintf("the exit of job %v, attempt %d is not on record", stored.ID, a.No)
		}
	}
	return ""
}

// faultAftermath is how long after its end a fault can still delay traffic.
const faultAftermath = maxRetransmitPause + workerUserTimeout

// couldDelayTraffic reports whether a fault may have kept a worker or client from being heard between two times.
// They may come from the cluster's clock, which is only nearly right.
func (w *world) couldDelayTraffic(from, to time.Time) bool {
	return slices.ContainsFunc(w.faults, func(f *activeFault) bool {
		hasBegun := f.begun.Before(to.Add(ordinarySkew))
		isOver := !f.ended.IsZero() && !f.ended.Add(faultAftermath).After(from)
		return f.kind.traits&silencesWorkers != 0 && hasBegun && !isOver
	})
}

func (l *clusterLevel) verifyResult(j *job, stored *fsm.Job) {
	w := l.w
	if j.result.GetOutcome().GetKind() != stored.Outcome.Kind || len(j.result.Attempts) != len(stored.Attempts) {
		w.report("ended-twice", "job %v: its client saw %v, and the cluster has %v", j.id, j.result.GetOutcome(), stored.Outcome)
	}
	switch kind := stored.Outcome.Kind; {
	case kind == pb.OutcomeKind_OUTCOME_CANCELLED:
		return
	case kind == pb.OutcomeKind_OUTCOME_FAILED && l.visits.findVisit(stored.Last().Lease).hasLackedAccess:
		return
	case stored.Concurrency != "" && j.request.Spec.Artifacts != nil && kind == pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		// A deployment whose artifacts are lost is not repeated.
		last := stored.Last()
		b, _ := l.builds.findBuild(last.Lease)
		if b.exit != pb.OutcomeKind_OUTCOME_SUCCEEDED || !w.couldDelayTraffic(time.UnixMilli(last.Started), time.UnixMilli(last.Ended)) {
			w.report("sound-build-fails", "job %v has %v, and its build %v", j.id, stored.Outcome, b.exit)
		}
		return
	case kind == pb.OutcomeKind_OUTCOME_SUCCEEDED, kind == pb.OutcomeKind_OUTCOME_FAILED:
		if b, _ := l.builds.findBuild(stored.Last().Lease); b.exit != l.exitOf(stored.Outcome) {
			w.report("false-result", "job %v has %v, and the build of lease %d %v", j.id, kind, stored.Last().Lease, b.exit)
		}
	case stored.AtMostOnce:
		w.count("unknown-outcomes")
		last := stored.Last()
		if stored.Concurrency == "" && !w.couldDelayTraffic(time.UnixMilli(last.Started), time.UnixMilli(last.Ended)) {
			w.report("sound-build-fails", "job %v, although its worker could be heard: %v", j.id, stored.Outcome)
		}
		return
	default:
		// verifyAttempts checks that faults explain the lost attempts.
		if len(stored.Attempts) < attemptLimit {
			w.report("sound-build-fails", "job %v: %v", j.id, stored.Outcome)
		}
		return
	}
	if stored.Artifacts() != nil || (stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_SUCCEEDED && j.request.Spec.Artifacts != nil) {
		w.runBeside(func() { l.verifyArtifact(stored.ID, uint64(stored.Last().Lease)) })
	}
	if stored.Outcome.Kind == pb.OutcomeKind_OUTCOME_FAILED {
		return
	}
	// Logs are not in Raft. One is lost with the disks of all nodes that had it.
	if slices.ContainsFunc(w.running(), func(m *machine) bool { return slices.Contains(j.holders, string(m.node().ID())) }) {
		w.runBeside(func() { l.verifyLog(stored) })
	}
}

func (l *clusterLevel) verifyLog(stored *fsm.Job) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var text strings.Builder
	request := &pb.ReadLogRequest{Job: uint64(stored.ID), Attempt: uint32(stored.Last().No)}
	err := l.admin.Tail(ctx, request, func(part *pb.LogData) error {
		_, err := text.Write(part.Data)
		return err
	})
	if err != nil || !strings.Contains(text.String(), strings.Join(linesOfBuild(uint64(stored.Last().Lease)), "")) {
		l.w.report("log-lost", "job %v: %q, %v", stored.ID, text.String(), err)
	}
}
