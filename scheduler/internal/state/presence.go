package state

import (
	"maps"
	"time"

	"github.com/weirbuild/weir/fsm"
)

// presence remembers when workers were last connected, from the events that this node has applied.
// The replicated state does not record that. The node's lock guards it.
type presence struct {
	connected map[workerName]bool
	leftAt    map[workerName]int64 // cluster time, in milliseconds
	// firstElectionAt is the time of the first election that this node has seen, or 0. A worker that is
	// in neither map has not connected since then.
	firstElectionAt int64
}

type workerName struct{ pool, name string }

func newPresence() *presence {
	return &presence{connected: map[workerName]bool{}, leftAt: map[workerName]int64{}}
}

// recordEvent applies an event that happened at the cluster time now.
func (p *presence) recordEvent(e *fsm.Event, now int64) {
	worker := workerName{e.Pool, e.Worker}
	switch e.Kind {
	case fsm.WorkerConnected:
		p.connected[worker] = true
		delete(p.leftAt, worker)
	case fsm.WorkerDisconnected:
		if p.connected[worker] || p.firstElectionAt == 0 { // otherwise the worker was forgotten
			p.leftAt[worker] = now
		}
		delete(p.connected, worker)
	case fsm.WorkerForgotten:
		delete(p.connected, worker)
		delete(p.leftAt, worker)
	case fsm.PoolDeleted:
		maps.DeleteFunc(p.leftAt, func(w workerName, _ int64) bool { return w.pool == e.Pool })
	case fsm.LeaderChanged: // all sessions have ended with the old leader's term
		for w := range p.connected {
			p.leftAt[w] = now
		}
		clear(p.connected)
		if p.firstElectionAt == 0 {
			p.firstElectionAt = now
		}
	}
}

// awayFor returns how long a worker has been away at least.
func (p *presence) awayFor(worker workerName, now int64) time.Duration {
	since, ok := p.leftAt[worker]
	if !ok {
		since = p.firstElectionAt
	}
	if p.connected[worker] || since == 0 {
		return 0
	}
	return time.Duration(now-since) * time.Millisecond
}

// WorkerAwayFor returns how long a worker has at least been without a session. It returns 0 if the
// worker had one with the last leader until the end, or if this node cannot tell.
func (s *Store) WorkerAwayFor(pool, name string) (away time.Duration) {
	now := s.Now()
	s.View(func(*fsm.State) { away = s.machine.presence.awayFor(workerName{pool, name}, now) })
	return away
}
