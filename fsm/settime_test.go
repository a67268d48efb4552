package fsm_test

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

const (
	noon = 1_700_000_000_000
	hour = 3600 * 1000
)

func setTime(ms int64) *pb.Command {
	return &pb.Command{MinLevel: fsm.SetTimeLevel, Actor: &pb.Actor{Capability: "cap-1"}, Op: &pb.Command_SetTime{SetTime: &pb.SetTime{ToMs: ms}}}
}

func submitWithKey(key string, made int64) *pb.Command {
	return fsmtest.Submit("c", "p", key, func(j *pb.SubmitJob) { j.Key.CreatedMs, j.WaitLimitMs = made, hour })
}

// afterSetTime stamps a command as a leader does after the time was set back once.
func afterSetTime(ms int64, c *pb.Command) *pb.Command {
	c.TimeEpoch = 1
	return fsmtest.At(ms, c)
}

// stateAheadOfClock returns a state whose time was right at noon, and then jumped two hours ahead.
func stateAheadOfClock(t *testing.T) *fsm.State {
	return fsmtest.State(t,
		fsmtest.At(noon, &pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.SetTimeLevel}}}),
		fsmtest.CreatePool("p", nil), fsmtest.AddClient("c", 1), fsmtest.RegisterWorker("p", "w", 1),
		fsmtest.At(noon, submitWithKey("done", noon)), fsmtest.Grant(1, "w"),
		fsmtest.At(noon+1000, fsmtest.Finish(1, fsmtest.Holder("p", "w"), pb.OutcomeKind_OUTCOME_SUCCEEDED)),
		fsmtest.At(noon+2*hour, fsmtest.Tick()),
		submitWithKey("late", noon+hour+30_000), submitWithKey("later", noon+2*hour), fsmtest.Grant(2, "w"))
}

// The time is set back a minute after the jump. The state then looks as if it had never been
// ahead, and accepts submits again.
func TestSetTimeBack(t *testing.T) {
	const now = noon + 60_000
	s := stateAheadOfClock(t)
	if r := s.Apply(submitWithKey("new", now)); r.Refusal == nil || r.Refusal.Kind != fsm.TooOld {
		t.Fatalf("a submit while the time is ahead: %v", r.Refusal)
	}
	fsmtest.Apply(t, s, setTime(now))
	// a late command, issued before the time was set back
	fsmtest.Apply(t, s, fsmtest.At(noon+2*hour+5, fsmtest.Tick()))
	if s.Now() != now || s.TimeEpoch() != 1 {
		t.Errorf("the time is %d ms after noon, and was set back %d times", s.Now()-noon, s.TimeEpoch())
	}
	if err := s.Check(); err != nil {
		t.Error(err)
	}
	fsmtest.Apply(t, s, afterSetTime(now+1000, submitWithKey("new", now+1000)))

	for id, want := range map[fsm.JobID]int64{1: noon, 2: now, 3: now, 4: now + 1000} {
		if j, err := s.Job(id); err != nil || j.Submitted != want {
			t.Errorf("job %d was submitted %d ms after noon, want %d", id, j.Submitted-noon, want-noon)
		}
	}
	if done, _ := s.Job(1); done.Settled != noon+1000 {
		t.Errorf("what ended before the jump ended %d ms after noon", done.Settled-noon)
	}
	if queue := slices.Collect(s.Queue("p")); len(queue) != 2 || queue[0].ID != 3 || queue[1].ID != 4 {
		t.Errorf("the queue is %v", queue)
	}
	fsmtest.Apply(t, s, afterSetTime(now+hour-1, fsmtest.Tick()))
	if len(slices.Collect(s.Queue("p"))) != 2 {
		t.Error("a job gave up waiting before its hour was over")
	}
	var last *pb.Change
	for c := range s.LastChanges() {
		last = c
		break
	}
	if last.GetAction() != "cluster.set-time" || last.GetAtMs() != now || last.GetDetail() != "back by 1h59m0s" {
		t.Errorf("the audit says %v", last)
	}
}

// A repeated submit never creates a second job, even if the jump made the state forget its key.
func TestSetTimeKeepsSubmitsIdempotent(t *testing.T) {
	const now = noon + 60_000
	s := stateAheadOfClock(t)
	fsmtest.Apply(t, s, setTime(now))
	s = restore(t, snapshot(t, s))
	if r := s.Apply(afterSetTime(now, submitWithKey("done", noon))); r.Refusal == nil || r.Refusal.Kind != fsm.TooOld {
		t.Errorf("a key that was forgotten: %+v", r)
	}
	if r := fsmtest.Apply(t, s, afterSetTime(now+1, submitWithKey("late", noon+hour+30_000))); !r.Repeat || r.Job != 2 {
		t.Errorf("a key from the time ahead: %+v", r)
	}
	if r := s.Apply(afterSetTime(now+hour+2, submitWithKey("done", noon))); r.Refusal == nil || r.Refusal.Kind != fsm.TooOld {
		t.Errorf("the forgotten key an hour later: %+v", r)
	}
}

func TestSetTimeRefusesToGoForward(t *testing.T) {
	s := stateAheadOfClock(t)
	for _, to := range []int64{0, -1, noon + 2*hour, noon + 3*hour} {
		if r := s.Apply(setTime(to)); r.Refusal == nil || r.Refusal.Kind != fsm.Invalid {
			t.Errorf("the time is set to %d: %v", to, r.Refusal)
		}
	}
	if s.Now() != noon+2*hour || s.TimeEpoch() != 0 {
		t.Error("a refused command has set the time")
	}
}
