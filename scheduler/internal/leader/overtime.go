package leader

import (
	"time"

	"github.com/weirbuild/weir/fsm"
)

// An at-most-once job without a concurrency key cannot move, and no other job waits for it. Ending its lease
// would gain nothing, and would kill a command that may still finish. So when its worker's other leases expire,
// it keeps its own for as long as the cluster would otherwise wait for its result. This is the worker's overtime.

// overtimeLength is how long a worker's overtime lasts.
func (p *pool) overtimeLength() time.Duration {
	return time.Duration(p.renewalTimeout())*time.Millisecond + killGrace
}

// isInOvertime reports whether the worker's ordinary leases have expired since it was last heard.
func (m *workerState) isInOvertime() bool { return m.overtimeSince > m.lastHeard() }

// getsOvertime reports whether a lease outlasts the other leases of its silent worker.
func (t *term) getsOvertime(m *workerState, id fsm.LeaseID) (gets bool) {
	t.store.View(func(s *fsm.State) {
		j, _, ok := s.Attempt(id)
		if !ok || s.BeforeRestore(id) {
			return
		}
		isWanted := j.Cancel == nil
		blocksOthers := j.Concurrency != ""
		gets = j.AtMostOnce && isWanted && !blocksOthers
	})
	return gets && !m.revoked
}

// overtimeEnd returns when such a lease expires, unless the worker is heard again.
func (p *pool) overtimeEnd(m *workerState) time.Duration {
	if m.isInOvertime() {
		return m.overtimeSince + p.overtimeLength()
	}
	return p.roster.leaseDeadline(m) + p.overtimeLength()
}
