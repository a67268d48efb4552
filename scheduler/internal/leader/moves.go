package leader

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/plan"
)

// A worker lists the jobs that have waited long for a server, and the leader orders a move for each free
// slot. The worker ends the attempt itself, because only it knows that the command has not started.

// moveTimeout is how long free slots are counted for a job that was told to move, and may not do so.
const moveTimeout = 5 * time.Second

// orderedMove holds free slots for a job until its attempt has ended, so that no other job moves for them.
type orderedMove struct {
	to    string
	slots int
	until time.Duration
}

// orderMoves tells workers which of their movable jobs to give back. The lock is held.
func (t *term) orderMoves(p *pool, now time.Duration) {
	maps.DeleteFunc(p.moves, func(_ fsm.LeaseID, m orderedMove) bool { return now >= m.until })
	promised := map[string]int{}
	for _, m := range p.moves {
		promised[m.to] += m.slots
	}
	for _, m := range p.heartbeats.workers {
		if m.session == nil {
			continue
		}
		var leases []uint64
		for _, lease := range m.session.status.GetMovable() {
			if t.planMove(m.session, fsm.LeaseID(lease), promised, now) {
				leases = append(leases, lease)
			}
		}
		if len(leases) > 0 {
			m.session.endOnError(m.session.out.queueMoves(leases))
		}
	}
}

// planMove reports whether the job of a lease has free slots to move to, and adds new ones to promised.
func (t *term) planMove(s *session, lease fsm.LeaseID, promised map[string]int, now time.Duration) bool {
	p := s.pool
	if _, ok := p.moves[lease]; ok {
		return true
	}
	j := s.findRunningJob(lease)
	if j == nil {
		return false
	}
	to, slots := p.plan.FindRoomToMove(j, promised)
	if to == "" {
		return false
	}
	if p.moves == nil {
		p.moves = map[fsm.LeaseID]orderedMove{}
	}
	p.moves[lease] = orderedMove{to: to, slots: slots, until: now + moveTimeout}
	promised[to] += slots
	return true
}

// findRunningJob returns the job of a lease that the session's worker holds, or nil.
func (s *session) findRunningJob(id fsm.LeaseID) (running *fsm.Job) {
	s.term.store.View(func(st *fsm.State) {
		if j, a, ok := st.Attempt(id); ok && s.runsAttempt(j, a) {
			running = j
		}
	})
	return running
}

// runsAttempt reports whether an attempt has not ended, and belongs to the session's worker.
func (s *session) runsAttempt(j *fsm.Job, a *fsm.Attempt) bool {
	return a.Outcome == nil && j.Pool == s.pool.name && a.Worker == s.name
}

// judgeLackOfAccess changes the report of a worker that lacks access to a server. The state repeats the
// job while the report blames the machine, so the blame stays only if there is another worker to try.
func (s *session) judgeLackOfAccess(lease fsm.LeaseID, o *pb.Outcome) {
	if o.MachineFault != pb.MachineFault_MACHINE_FAULT_NO_ACCESS {
		return
	}
	j := s.findRunningJob(lease)
	s.term.mu.Lock()
	defer s.term.mu.Unlock()
	switch {
	case j == nil || !s.pool.plan.HasWorkerToTry(j, s.pool.mayResume):
		o.MachineFault = pb.MachineFault_MACHINE_FAULT_UNSPECIFIED
	case plan.FollowsMove(j) && j.Failures+1 >= s.pool.limits.Attempts && o.Command == pb.CommandState_COMMAND_STATE_NOT_STARTED:
		// Without its move, the job would still be waiting. So the move must not cost its last attempt.
		o.Kind = pb.OutcomeKind_OUTCOME_EVICTED
	}
}

// mayResume reports whether a worker that gets no jobs now may soon take them again, as after it has
// pruned its caches. A worker that is paused, draining or silent does not count. The lock is held.
func (p *pool) mayResume(worker string) bool {
	m, ok := p.heartbeats.workers[worker]
	if !ok || m.session == nil {
		return false
	}
	state := m.session.stateName()
	return state == statename.WorkerReady || state == statename.WorkerNotReady
}

// Limits on Heartbeat.awaited_servers.
const (
	maxAwaitedServers = 8
	maxServerName     = 300
)

func clipServerNames(names []string) []string {
	names = slices.Clone(names[:min(len(names), maxAwaitedServers)])
	for i, name := range names {
		names[i] = strings.ToValidUTF8(name[:min(len(name), maxServerName)], "")
	}
	return names
}
