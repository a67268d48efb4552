package fsm_test

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/protocol/phasetext"
	"github.com/weirbuild/weir/proto/pb"
)

func TestPhasesAreStoredWithinLimitsFromTheirLevel(t *testing.T) {
	reported := append([]*pb.Phase{
		{Name: "waiting", DurationMs: 12}, {Name: "checking out", DurationMs: 1260}, {Name: "running", DurationMs: 125_400},
		{Name: "a\x1b[2Jb"}, {Name: strings.Repeat("a", 33)}, {}, nil, {Name: "negative", DurationMs: -1}, {Name: "endless", DurationMs: 1 << 62},
	}, slices.Repeat([]*pb.Phase{{Name: "more"}}, 100)...)
	for level, want := range map[uint32]string{
		fsm.PhasesLevel - 1: "",
		fsm.PhasesLevel:     "waiting 12ms, checking out 1.3s, running 2m5s, more 0s, more 0s, more 0s",
	} {
		s := stateWithWorker(t, nil)
		fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
		r := fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.GrantTo = "w1" }))
		finish := fsmtest.Finish(r.Lease, fsmtest.Holder("linux", "w1"), pb.OutcomeKind_OUTCOME_SUCCEEDED)
		finish.GetFinishAttempt().GetOutcome().Phases = reported
		fsmtest.Apply(t, s, finish)

		var snapshot bytes.Buffer
		restored := fsmtest.State(t)
		if _, err := s.WriteTo(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := restored.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		for _, state := range []*fsm.State{s, restored} {
			j, _, _ := state.Attempt(r.Lease)
			shown := fsm.JobPB(j, false)
			for _, o := range []*pb.Outcome{shown.Outcome, shown.Attempts[0].Outcome} {
				if have := phasetext.Format(o.Phases); have != want || o.Kind != pb.OutcomeKind_OUTCOME_SUCCEEDED {
					t.Errorf("level %d: %v with %q, want %q", level, o.Kind, have, want)
				}
			}
		}
	}
}

func TestUsageAndMemoryKillAreStoredFromTheirLevel(t *testing.T) {
	reported := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, MemoryKill: pb.MemoryKill_MEMORY_KILL_OWN_LIMIT,
		Usage: &pb.Usage{PeakMemoryBytes: 200 << 20, CpuMs: -1}}
	for level, want := range map[uint32]*pb.Outcome{
		fsm.UsageLevel - 1: {Kind: reported.Kind},
		fsm.UsageLevel:     {Kind: reported.Kind, MemoryKill: reported.MemoryKill, Usage: &pb.Usage{PeakMemoryBytes: 200 << 20}},
	} {
		s := stateWithWorker(t, nil)
		fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: level}}})
		r := fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.GrantTo = "w1" }))
		finish := fsmtest.Finish(r.Lease, fsmtest.Holder("linux", "w1"), reported.Kind)
		finish.GetFinishAttempt().Outcome = reported
		fsmtest.Apply(t, s, finish)

		var snapshot bytes.Buffer
		restored := fsmtest.State(t)
		if _, err := s.WriteTo(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := restored.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		for _, state := range []*fsm.State{s, restored} {
			j, _, _ := state.Attempt(r.Lease)
			shown := fsm.JobPB(j, false)
			if !proto.Equal(shown.Outcome, want) || !proto.Equal(shown.Attempts[0].Outcome, want) {
				t.Errorf("level %d: the job has %v and its attempt %v, want %v", level, shown.Outcome, shown.Attempts[0].Outcome, want)
			}
		}
	}
}
