package lead

import (
	"slices"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// begunLevel is the feature level from which the state records which leases have begun.
const begunLevel = 7

// A worker may come back with an older copy of its state directory, which lacks the leases
// that it has begun since. No lease may run twice, so the cluster remembers them: the leader
// at once, and the state a moment later, for the next leader. Jobs that are over by then cost
// no command.

// began records that a worker runs a lease. The lock is held.
func (t *term) began(m *member, lease uint64) {
	if m.ran(lease) {
		t.unnoted = append(t.unnoted, fsm.LeaseID(lease))
	}
}

// noteBegun records in the state which of the recently begun leases still run. The lock is
// held.
func (t *term) noteBegun() {
	if len(t.unnoted) == 0 {
		return
	}
	level := uint32(0)
	t.store.View(func(s *fsm.State) {
		level = s.FeatureLevel()
		t.unnoted = slices.DeleteFunc(t.unnoted, func(id fsm.LeaseID) bool {
			_, a, ok := s.Attempt(id)
			return !ok || a.Outcome != nil
		})
	})
	if level < begunLevel || len(t.unnoted) == 0 {
		return
	}
	c := &pb.NoteBegun{}
	for _, id := range t.unnoted {
		c.Leases = append(c.Leases, uint64(id))
	}
	batch := t.unnoted
	t.unnoted = nil
	t.store.ProposeAsync(&pb.Command{MinLevel: begunLevel, Op: &pb.Command_NoteBegun{NoteBegun: c}}, func(_ fsm.Result, err error) {
		if err != nil {
			t.notes.add(note{begun: batch})
		}
	})
}
