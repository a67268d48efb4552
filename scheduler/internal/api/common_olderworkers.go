package api

import (
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// takesStepChanges returns pb.Pool.TakesStepChanges. It serves the upgrade from 0.13.0, for whose workers a step with
// CIRun.returns_changes would wait in vain.
//
// The state does not store a worker's features. So while none is connected, all that the pool remembers must have
// this node's version.
func (c *common) takesStepChanges(st *fsm.State, pool string, sessions leader.Sessions) bool {
	if st.FeatureLevel() < fsm.StepChangesLevel || sessions.LackStepChanges {
		return false
	}
	if sessions.Count > 0 {
		return true
	}
	for w := range st.Workers(pool) {
		if w.Version != c.Version {
			return false
		}
	}
	return true
}
