package leader

import (
	"cmp"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// A worker cannot report a lease that it does not know. So if a grant has not arrived, and never will, the leader
// reports in the worker's place that the command has not started. docs/design/leases.md shows why that stays true.

// findUndeliveredGrants returns reports on the ended leases for whose results at-most-once jobs wait, although the
// grants never reached this worker. The reports let those jobs run. The lock is held.
func (s *session) findUndeliveredGrants(w *fsm.Worker, hello *pb.WorkerHello) (reports []*pb.FinishedAttempt) {
	s.term.store.View(func(st *fsm.State) {
		for j := range st.AwaitingResults() {
			a := j.Last()
			isOwn := j.Pool == s.pool.name && a.HeldBy(s.name, s.key[:])
			if !isOwn || j.AwaitsArtifacts() {
				continue
			}
			if uint64(a.Lease) > hello.HighestLease && !s.mayHaveBegun(j, w, hello, true) {
				reports = append(reports, newUndeliveredReport(uint64(a.Lease), pb.OutcomeKind_OUTCOME_EVICTED, ""))
			}
		}
	})
	return reports
}

// withholdObsoleteGrants returns the grants for which no stop is due, and ends the attempts of cancelled jobs. It
// runs just before a message is sent, so a stop never reaches a worker before its grant.
func (s *session) withholdObsoleteGrants(grants []*pb.Grant) (valid []*pb.Grant) {
	if len(grants) == 0 {
		return nil
	}
	valid = grants[:0]
	var reports []*pb.FinishedAttempt
	s.term.store.View(func(st *fsm.State) {
		for _, g := range grants {
			switch stop := s.findDueStop(st, g.Lease); {
			case stop == nil:
				valid = append(valid, g)
			case stop.Reason == pb.StopReason_STOP_CANCELLED:
				reports = append(reports, newUndeliveredReport(g.Lease, pb.OutcomeKind_OUTCOME_CANCELLED, cmp.Or(stop.Message, "cancelled")))
			}
		}
	})
	if len(reports) > 0 {
		s.reportUndeliveredGrants(reports...)
	}
	return valid
}

func newUndeliveredReport(lease uint64, kind pb.OutcomeKind, message string) *pb.FinishedAttempt {
	return &pb.FinishedAttempt{
		Lease:   lease,
		Outcome: &pb.Outcome{Kind: kind, Message: message, Command: pb.CommandState_COMMAND_STATE_NOT_STARTED},
	}
}

// reportUndeliveredGrants proposes the given reports, and those that have waited. Reports wait until the worker has
// answered in this session, because a hello that the network has delayed may be older than the grants.
func (s *session) reportUndeliveredGrants(reports ...*pb.FinishedAttempt) {
	var due []*pb.FinishedAttempt
	s.term.mu.Lock()
	s.undelivered = append(s.undelivered, reports...)
	if s.hasAnswered.Load() {
		due = s.undelivered
		s.undelivered = nil
	}
	s.term.mu.Unlock()
	for _, report := range due {
		s.proposeFinish(report)
		if arrived := s.term.config.Arrived; arrived != nil { // the worker will send no log either
			arrived(Arrival{Holder: s.holder(), Disowned: []fsm.LeaseID{fsm.LeaseID(report.Lease)}})
		}
	}
}
