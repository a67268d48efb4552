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
	lease := fsm.LeaseID(f.Lease)
	spec, level := s.term.findSpec(lease)
	namesArtifacts := f.Outcome != nil && f.Outcome.ArtifactsBundle != nil
	lacksArtifacts := s.term.lacksArtifacts(f.Outcome)
	if lacksArtifacts {
		s.term.noteLostArtifacts(lease)
	}
	outcome := sanitizeOutcome(f.Outcome)
	repeat.AddFacts(outcome)
	s.judgeLackOfAccess(lease, outcome)
	finish := &pb.FinishAttempt{Lease: f.Lease, Holder: s.holder(), Outcome: outcome}
	c := &pb.Command{Op: &pb.Command_FinishAttempt{FinishAttempt: finish}}
	if level >= fsm.FactsLevel {
		c.MinLevel = fsm.FactsLevel
		finish.Facts = &pb.FinishFacts{IsRepeatable: repeat.IsAllowed(spec), StoresFiles: repeat.StoresFiles(spec), LacksFiles: lacksArtifacts}
		if level >= fsm.LateArtifactsLevel && (f.OffersArtifacts || namesArtifacts) {
			c.MinLevel = fsm.LateArtifactsLevel
			finish.Facts.OffersArtifacts = f.OffersArtifacts
			finish.Facts.NamesArtifacts = namesArtifacts
		}
	} else {
		repeat.AdaptToOlderNodes(spec, outcome)
		switch {
		case outcome.Kind == pb.OutcomeKind_OUTCOME_EVICTED:
			s.returnJob(f.Lease, outcome.Message)
			return
		case lacksArtifacts && s.holdsLease(lease):
			s.returnJob(f.Lease, "the cluster has lost the artifacts of this attempt, so the job runs again")
			return
		}
	}
	s.mentionBlame(lease, outcome)
	s.term.store.ProposeAsync(c, func(r fsm.Result, err error) { s.ackFinish(finish.Lease, r, err) })
	s.stopAwaitingReport(lease)
}

func (s *session) holder() *pb.Holder {
	return &pb.Holder{Pool: s.pool.name, Worker: s.name, KeySha256: s.key[:]}
}

// findSpec returns the spec of a lease's job, which is empty if the lease is unknown. It also returns
// the cluster's feature level.
func (t *term) findSpec(lease fsm.LeaseID) (spec *pb.JobSpec, level uint32) {
	var stored []byte
	t.store.View(func(st *fsm.State) {
		level = st.FeatureLevel()
		if j, _, ok := st.Attempt(lease); ok {
			stored = j.Spec
		}
	})
	spec = new(pb.JobSpec)
	_ = proto.Unmarshal(stored, spec) // no worker has run a job whose spec is unreadable
	return spec, level
}

func (s *session) holdsLease(id fsm.LeaseID) bool { return s.findRunningJob(id) != nil }

// returnJob ends the lease of a job that the worker gives back, or whose artifacts are lost, in a
// cluster below fsm.FactsLevel. Like an eviction, this does not count as a failed attempt.
func (s *session) returnJob(lease uint64, why string) {
	if !s.holdsLease(fsm.LeaseID(lease)) {
		s.ackFinish(lease, fsm.Result{}, nil)
		return
	}
	expire := &pb.ExpireLease{Lease: lease, Why: pb.OutcomeKind_OUTCOME_EVICTED, Message: why}
	s.term.store.ProposeAsync(&pb.Command{Op: &pb.Command_ExpireLease{ExpireLease: expire}}, func(r fsm.Result, err error) {
		r.Recorded = err == nil
		s.ackFinish(expire.Lease, r, err)
	})
}

func (s *session) ackFinish(lease uint64, r fsm.Result, err error) {
	ack := &pb.FinishAck{Lease: lease, Recorded: r.Recorded, Outcome: r.Outcome, AwaitsArtifacts: r.AwaitsArtifacts}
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
		pb.OutcomeKind_OUTCOME_TIMED_OUT, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_WORKER_ERROR,
		pb.OutcomeKind_OUTCOME_EVICTED:
		o.Phases = fsm.ValidPhases(o.Phases)
		o.Usage = fsm.ValidUsage(o.Usage)
		o.ArtifactsBundle = nil
		return o
	}
	return &pb.Outcome{
		Kind:    pb.OutcomeKind_OUTCOME_WORKER_ERROR,
		Message: fmt.Sprintf("the worker reported an outcome that this cluster does not know (%v): %s", o.GetKind(), o.GetMessage()),
	}
}
