package fsm_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/logtime"
	"github.com/weirbuild/weir/proto/pb"
)

func TestLogTimesAreStoredWithinLimitsFromTheirLevel(t *testing.T) {
	limit := strings.Repeat("t", logtime.MaxBytes)
	for _, c := range []struct {
		level       uint32
		times, want string
	}{{fsm.LogTimesLevel - 1, "times", ""}, {fsm.LogTimesLevel, limit, limit}, {fsm.LogTimesLevel, limit + "t", ""}} {
		s := stateWithWorker(t, nil)
		fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: c.level}}})
		r := fsmtest.Apply(t, s, fsmtest.Submit("alice", "linux", "", func(c *pb.SubmitJob) { c.GrantTo = "w1" }))
		complete := fsmtest.CompleteLog(r.Lease, fsmtest.Holder("linux", "w1"), 10)
		complete.GetSealLog().Times = []byte(c.times)
		fsmtest.Apply(t, s, complete)
		fsmtest.Apply(t, s, &pb.Command{Op: &pb.Command_MoveLog{MoveLog: &pb.MoveLog{Job: uint64(r.Job), Attempt: 1, Holders: []string{"n3"}}}})

		var snapshot bytes.Buffer
		restored := fsmtest.State(t)
		if _, err := s.WriteTo(&snapshot); err != nil {
			t.Fatal(err)
		}
		if err := restored.Restore(&snapshot); err != nil {
			t.Fatal(err)
		}
		j, a, _ := restored.Attempt(r.Lease)
		if shown := fsm.JobPB(j, false).Attempts[0].Log; shown.Times != nil || shown.Bytes != 10 {
			t.Errorf("level %d: replies have %v", c.level, shown)
		}
		if string(a.Log.Times) != c.want {
			t.Errorf("level %d: %d of %d bytes are stored, want %d", c.level, len(a.Log.Times), len(c.times), len(c.want))
		}
	}
}
