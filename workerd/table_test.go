package workerd

import (
	"testing"

	"github.com/weirbuild/weir/internal/syncs"
	"github.com/weirbuild/weir/proto/pb"
)

func TestExtraSlotsTakeOnlyInteractiveAttempts(t *testing.T) {
	table := newAttemptTable(1, 1)
	for i, step := range []struct{ isInteractive, starts bool }{{false, true}, {false, false}, {true, true}, {true, false}} {
		a := newAttempt(&pb.Grant{Lease: uint64(i + 1)})
		a.slots, a.isInteractive = 1, step.isInteractive
		if refusal := table.addAttempt(a); (refusal == "") != step.starts || !syncs.IsClosed(a.turn) {
			t.Errorf("attempt %d, %+v: the refusal is %q", i+1, step, refusal)
		}
	}
}
