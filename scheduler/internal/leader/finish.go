package leader

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/repeat"
)

// proposeFinish proposes the end of an attempt as the worker reports it, and acknowledges what the
// state has recorded. If nothing could be recorded, it ends the session, and the worker repeats the
// report in its next session.
func (s *session) proposeFinish(f *pb.FinishedAttempt) {
	if f.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_EVICTED && s.holdsLease(fsm.LeaseID(f.Lease)) {
		s.returnJob(f.Lease, f.Outcome.Message)
		return
	}
	if s.term.lacksArtifacts(f.Outcome) && s.holdsLease(fsm.LeaseID(f.Lease)) {
		s.returnJob(f.Lease, "the cluster has lost the artifacts of this attempt, so the job runs again")
		return
	}
	outcome := sanitizeOutcome(f.Outcome)
	s.preventRepeat(fsm.LeaseID(f.Lease), outcome)
	s.mentionBlame(fsm.LeaseID(f.Lease), outcome)
	c := &pb.Command{Op: &pb.Command_FinishAttempt{FinishAttempt: &pb.FinishAttempt{
		Lease:   f.Lease,
		Holder:  &pb.Holder{Pool: s.pool.name, Worker: s.name, KeySha256: s.key[:]},
		Outcome: outcome,
	}}}
	lease := f.Lease
	s.term.store.ProposeAsync(c, func(r fsm.Result, err error) { s.ackFinish(lease, r, err) })
}

// preventRepeat turns a worker error back into a build failure if the job must not be retried
// automatically. This is needed because workers of release 0.6.0 ask for a retry even of such jobs,
// for example deployments.
func (s *session) preventRepeat(lease fsm.LeaseID, o *pb.Outcome) {
	if cause := repeat.CauseOf(o); cause != repeat.HealthCheck && cause != repeat.LackOfMemory {
		return
	}
	s.term.store.View(func(st *fsm.State) {
		spec := new(pb.JobSpec)
		if j, _, ok := st.Attempt(lease); ok && proto.Unmarshal(j.Spec, spec) == nil && !repeat.IsAllowed(spec) {
			o.Kind = pb.OutcomeKind_OUTCOME_FAILED
		}
	})
}

func (s *session) holdsLease(id fsm.LeaseID) (holds bool) {
	s.term.store.View(func(st *fsm.State) {
		j, a, ok := st.Attempt(id)
		holds = ok && a.Outcome == nil && j.Pool == s.pool.name && a.Worker == s.name
	})
	return holds
}

// returnJob ends the lease of a job that the worker gives back, or whose artifacts are lost. Like an
// eviction, this does not count as a failed attempt.
func (s *session) returnJob(lease uint64, why string) {
	expire := &pb.ExpireLease{Lease: lease, Why: pb.OutcomeKind_OUTCOME_EVICTED, Message: why}
	s.term.store.ProposeAsync(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: expire}}, func(r fsm.Result, err error) {
		r.Recorded = err == nil
		s.ackFinish(expire.Lease, r, err)
	})
}

func (s *session) ackFinish(lease uint64, r fsm.Result, err error) {
	ack := &pb.FinishAck{Lease: lease, Recorded: r.Recorded, Outcome: r.Outcome}
	refusal, refused := errors.AsType[*fsm.Refusal](err)
	switch {
	case refused && refusal.Kind != fsm.Fenced:
		s.term.log.Warn("refused a worker's report on an attempt", "pool", s.pool.name, "worker", s.name, "lease", lease, "error", err)
	case err != nil && !refused:
		s.end(fmt.Errorf("record the end of lease %d: %w", lease, err))
		return
	}
	s.endOnError(s.out.queueFinishAck(ack))
}

// sanitizeOutcome turns an outcome that workers may not report, or that this release does not know,
// into a worker error, so that the job does not hang forever. It drops what the state would not store.
func sanitizeOutcome(o *pb.Outcome) *pb.Outcome {
	switch o.GetKind() {
	case pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_CANCELLED,
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_WORKER_ERROR:
		o.Phases, o.Usage, o.ArtifactsBundle = fsm.ValidPhases(o.Phases), fsm.ValidUsage(o.Usage), nil
		return o
	}
	return &pb.Outcome{
		Kind:    pb.OutcomeKind_OUTCOME_WORKER_ERROR,
		Message: fmt.Sprintf("the worker reported an outcome that this cluster does not know (%v): %s", o.GetKind(), o.GetMessage()),
	}
}
