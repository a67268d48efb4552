package leader

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// Whenever a worker says what it runs, in its hello and in each heartbeat, the leader derives the due stops from
// the state. The stop that an event causes only saves the wait for the next heartbeat.

// sendDueStops answers a heartbeat's list of running leases.
func (s *session) sendDueStops(running []uint64) {
	if len(running) == 0 {
		return
	}
	s.term.store.View(func(st *fsm.State) {
		for _, lease := range running {
			s.sendStopIfDue(st, lease)
		}
	})
}

func (s *session) sendStopIfDue(st *fsm.State, lease uint64) {
	if stop := s.findDueStop(st, lease); stop != nil {
		s.sendStop(stop)
	}
}

// findDueStop returns nil if the worker may run a lease, and otherwise the reason to stop it.
func (s *session) findDueStop(st *fsm.State, lease uint64) *pb.Stop {
	j, a, ok := st.Attempt(fsm.LeaseID(lease))
	switch {
	case !ok || !s.runsAttempt(j, a):
		return &pb.Stop{Lease: lease, Reason: pb.StopReason_STOP_FENCED, Message: "the lease is over"}
	case j.Cancel != nil:
		return &pb.Stop{Lease: lease, Reason: pb.StopReason_STOP_CANCELLED, Message: j.Cancel.Reason}
	}
	return nil
}

func (s *session) sendStop(stop *pb.Stop) { s.endOnError(s.out.queueStop(stop)) }

// sendStop tells a worker, if it is connected, to end an attempt.
func (p *pool) sendStop(worker string, lease fsm.LeaseID, why pb.StopReason, message string) {
	if m, ok := p.heartbeats.workers[worker]; ok && m.session != nil {
		m.session.sendStop(&pb.Stop{Lease: uint64(lease), Reason: why, Message: message})
	}
}
