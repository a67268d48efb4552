package leader

import (
	"time"

	"github.com/weirbuild/weir/fsm"
)

// An at-most-once job without a concurrency key cannot move, and no other job waits for it. Ending its lease
// would gain nothing, and would kill a command that may still finish. So when its worker's other leases expire,
// it keeps its own for as long as the cluster would otherwise wait for its result. This is the worker's lease extension.

// extensionLength is how long a worker's lease extension lasts.
func (p *pool) extensionLength() time.Duration {
	return time.Duration(p.renewalTimeout())*time.Millisecond + killGrace
}

// isInExtension reports whether the worker's ordinary leases have expired since it was last heard.
func (w *workerState) isInExtension() bool { return w.extensionStart > w.lastHeard() }

// getsExtension reports whether a lease outlasts the other leases of its silent worker.
func (t *term) getsExtension(w *workerState, id fsm.LeaseID) (gets bool) {
	t.store.View(func(s *fsm.State) {
		j, _, ok := s.Attempt(id)
		if !ok || s.BeforeRestore(id) {
			return
		}
		isWanted := j.Cancel == nil
		blocksOthers := j.Concurrency != ""
		gets = j.AtMostOnce && isWanted && !blocksOthers
	})
	return gets && !w.revoked
}

// extensionEnd returns when such a lease expires, unless the worker is heard again.
func (p *pool) extensionEnd(w *workerState) time.Duration {
	if w.isInExtension() {
		return w.extensionStart + p.extensionLength()
	}
	return p.heartbeats.leaseDeadline(w) + p.extensionLength()
}
