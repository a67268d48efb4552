package state_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/state/statetest"
)

func TestProposeRefusesCommandAboveAgreedLevel(t *testing.T) {
	t.Parallel()
	s := statetest.Start(t, nil)
	create := &pb.Command{MinLevel: s.AgreedLevel() + 1, Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "p"}}}
	_, err := s.Propose(t.Context(), create)
	if r, ok := errors.AsType[*fsm.Refusal](err); !ok || r.Kind != fsm.Refused || !strings.Contains(r.Message, "every member must run") {
		t.Errorf("Propose: %v", err)
	}
	ended := make(chan error, 1)
	s.ProposeAsync(create, func(_ fsm.Result, err error) { ended <- err })
	if testenv.Receive(t, ended) == nil {
		t.Error("ProposeAsync has accepted the command")
	}
	s.View(func(st *fsm.State) {
		if _, ok := st.Pool("p"); ok {
			t.Error("the command was applied")
		}
	})
}

// The state refuses a backup capability in a command that names no level.
func TestProposeGivesCommandsTheBaseLevel(t *testing.T) {
	t.Parallel()
	create := &pb.CreateCapability{Capability: &pb.Capability{Kind: pb.CapabilityKind_CAPABILITY_BACKUP}, TokenSha256: make([]byte, 32)}
	_, err := statetest.Start(t, nil).Propose(t.Context(), &pb.Command{Op: &pb.Command_CreateCapability{CreateCapability: create}})
	testenv.Must(t, err)
}
