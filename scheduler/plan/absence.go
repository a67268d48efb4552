package plan

import (
	"maps"

	"github.com/weirbuild/weir/fsm"
)

// absences holds disconnected workers that jobs still count on for a while, by name.
type absences map[string]absence

type absence struct {
	record *fsm.Worker
	until  int64
}

// expire gives up on the workers whose time is over, and reports whether there were any.
func (a absences) expire(now int64) (hasChanged bool) {
	before := len(a)
	maps.DeleteFunc(a, func(_ string, w absence) bool { return w.until <= now })
	return len(a) < before
}
