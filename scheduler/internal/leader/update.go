package leader

import (
	"fmt"

	"github.com/weirbuild/weir/fsm"
)

// updateSupport is what a worker reported about updates when it connected.
type updateSupport struct {
	enabled bool   // the worker has an update command
	err     string // why its last update failed
}

// Update tells a worker to finish its jobs, update itself and restart. fresh is true if this is the
// first update order in this session. over is true if the process with that boot id is gone.
// Repeating the call does no harm, and is necessary after a change of leader, since the new leader
// does not know of the update.
func (l *Leader) Update(pool, worker, boot string) (fresh, over bool, err error) {
	t, err := l.currentTerm()
	if err != nil {
		return false, false, err
	}
	s, why := t.findSession(pool, worker)
	switch {
	case s == nil:
		return false, false, &fsm.Refusal{Kind: fsm.NotFound, Message: why}
	case s.bootID != boot:
		return false, true, nil
	case !s.update.enabled:
		return false, false, &fsm.Refusal{Kind: fsm.Refused, Message: fmt.Sprintf(
			"worker %s of pool %s takes no updates: start it with --update-command, or update it on its machine", worker, pool)}
	}
	s.endOnError(s.out.queueUpdateOrder(boot))
	return !s.updateOrdered.Swap(true), false, nil
}
