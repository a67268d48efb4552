package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

const workspaceHint = "weir-workspace/abc"

// visitState has a pool with the workers w1 and w2. Each command is one second after the last.
type visitState struct {
	*fsm.State
	t   *testing.T
	now int64
}

func newVisitState(t *testing.T, level uint32, learn pb.Switch) *visitState {
	s := &visitState{State: stateWithWorker(t, nil), t: t}
	s.apply(parseCommand(t, fmt.Sprint("level ", level)))
	s.apply(parseCommand(t, fmt.Sprintf("pool-set linux learn=%d steal=%d", learn, learn)))
	s.apply(fsmtest.RegisterWorker("linux", "w2", fsm.MaxSlots))
	return s
}

func (s *visitState) apply(c *pb.Command) fsm.Result {
	s.t.Helper()
	s.now += 1000
	return fsmtest.Apply(s.t, s.State, fsmtest.At(s.now, c))
}

func (s *visitState) startJob(worker string, change func(*pb.SubmitJob)) fsm.Result {
	s.t.Helper()
	return s.apply(fsmtest.Submit("alice", "linux", "", change, func(c *pb.SubmitJob) { c.GrantTo = worker }))
}

func (s *visitState) report(attempt fsm.Result, kind pb.OutcomeKind, command pb.CommandState) {
	s.t.Helper()
	c := fsmtest.Finish(attempt.Lease, fsmtest.Holder("linux", attempt.Worker), kind)
	c.GetFinishAttempt().Outcome.Command = command
	c.GetFinishAttempt().Facts = &pb.FinishFacts{}
	s.apply(c)
}

func (s *visitState) endBeforeCommand(attempt fsm.Result, kind pb.OutcomeKind) {
	s.t.Helper()
	s.report(attempt, kind, pb.CommandState_COMMAND_STATE_NOT_STARTED)
}

func (s *visitState) succeed(attempt fsm.Result) {
	s.t.Helper()
	s.report(attempt, pb.OutcomeKind_OUTCOME_SUCCEEDED, pb.CommandState_COMMAND_STATE_UNSPECIFIED)
}

func (s *visitState) hintWorkers(hint string) (names []string) {
	for h := range s.HintWorkers("linux", hint) {
		names = append(names, h.Worker)
	}
	return names
}

func (s *visitState) countHolds() (n int) {
	for range s.Holds() {
		n++
	}
	return n
}

var kindsBeforeCommand = []pb.OutcomeKind{
	pb.OutcomeKind_OUTCOME_FAILED, pb.OutcomeKind_OUTCOME_CANCELLED, pb.OutcomeKind_OUTCOME_TIMED_OUT,
	pb.OutcomeKind_OUTCOME_WORKER_ERROR, pb.OutcomeKind_OUTCOME_WORKER_RESTARTED, pb.OutcomeKind_OUTCOME_EVICTED,
}

func TestNeverStartedAttemptHoldsNoKey(t *testing.T) {
	for level, wantHolds := range map[uint32]int{fsm.NeverStartedLevel - 1: 1, fsm.NeverStartedLevel: 0} {
		s := newVisitState(t, level, pb.Switch_SWITCH_ON)
		s.endBeforeCommand(s.startJob("w1", withKey), pb.OutcomeKind_OUTCOME_EVICTED)
		if got := s.countHolds(); got != wantHolds {
			t.Errorf("at level %d, %d attempts hold the key, want %d", level, got, wantHolds)
		}
	}
}

func TestAttemptThatMayHaveStartedHoldsItsKey(t *testing.T) {
	s := newVisitState(t, fsm.NeverStartedLevel, pb.Switch_SWITCH_ON)
	s.report(s.startJob("w1", withKey), pb.OutcomeKind_OUTCOME_EVICTED, pb.CommandState_COMMAND_STATE_UNKNOWN)
	if s.countHolds() != 1 {
		t.Error("the key is free")
	}
}

func TestAttemptThatTheClusterHasEndedHoldsItsKeyDespiteLateReport(t *testing.T) {
	for _, why := range []pb.OutcomeKind{pb.OutcomeKind_OUTCOME_EVICTED, pb.OutcomeKind_OUTCOME_WORKER_LOST} {
		s := newVisitState(t, fsm.NeverStartedLevel, pb.Switch_SWITCH_ON)
		attempt := s.startJob("w1", func(c *pb.SubmitJob) {
			withKey(c)
			withAtMostOnce(c)
		})
		s.apply(fsmtest.Expire(attempt.Lease, why, "silent"))
		s.endBeforeCommand(attempt, pb.OutcomeKind_OUTCOME_EVICTED)
		_, a, _ := s.Attempt(attempt.Lease)
		if a.Outcome.Command != pb.CommandState_COMMAND_STATE_NOT_STARTED || !a.Held || a.NeverStarted {
			t.Errorf("after %v, the attempt is %+v", why, a)
		}
	}
}

func TestNeverStartedAttemptLeavesNoHintAndNoDuration(t *testing.T) {
	for _, learn := range []pb.Switch{pb.Switch_SWITCH_ON, pb.Switch_SWITCH_OFF} {
		for _, hint := range []string{"app", workspaceHint} {
			for _, kind := range kindsBeforeCommand {
				s := newVisitState(t, fsm.NeverStartedLevel, learn)
				s.endBeforeCommand(s.startJob("w1", withHint(hint)), kind)
				if workers := s.hintWorkers(hint); len(workers) > 0 {
					t.Errorf("learning %v: after %v, hint %s is on %v", learn, kind, hint, workers)
				}
				for cost := range s.Costs("linux") {
					t.Errorf("%v has taught %+v", kind, cost)
				}
				testenv.Must(t, s.Check())
			}
		}
	}
}

func TestNeverStartedAttemptsDoNotRenewOlderWorkspace(t *testing.T) {
	for _, order := range [][]int{{0}, {0, 1}, {1, 0}} {
		s := newVisitState(t, fsm.NeverStartedLevel, pb.Switch_SWITCH_ON)
		s.succeed(s.startJob("w2", withHint(workspaceHint)))
		s.succeed(s.startJob("w1", withHint(workspaceHint)))
		var visits []fsm.Result
		for range order {
			visits = append(visits, s.startJob("w2", withHint(workspaceHint)))
		}
		for _, i := range order {
			s.State = restore(t, snapshot(t, s.State))
			s.endBeforeCommand(visits[i], pb.OutcomeKind_OUTCOME_CANCELLED)
		}
		if got := s.hintWorkers(workspaceHint); !slices.Equal(got, []string{"w1", "w2"}) {
			t.Errorf("after visits that end in the order %v, the workspace is on %v", order, got)
		}
	}
}

func TestNeverStartedAttemptFromEarlierLevelKeepsBuiltHint(t *testing.T) {
	s := newVisitState(t, fsm.NeverStartedLevel-1, pb.Switch_SWITCH_ON)
	s.succeed(s.startJob("w1", withHint("app")))
	visit := s.startJob("w1", withHint("app"))
	s.apply(parseCommand(t, fmt.Sprint("level ", fsm.NeverStartedLevel)))
	s.endBeforeCommand(visit, pb.OutcomeKind_OUTCOME_FAILED)
	if !s.HasHint("linux", "app", "w1") {
		t.Error("the warm worker has lost its hint")
	}
}

// However attempts overlap, a hint names the latest grant whose attempt has started or still runs.
func TestHintNamesItsLastUseThatMayHaveStarted(t *testing.T) {
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		s := newVisitState(t, fsm.NeverStartedLevel, pb.Switch_SWITCH_ON)
		var running []fsm.Result
		var uses []fsm.HintUse
		for step := range 12 {
			if len(running) == 0 || random.IntN(2) == 0 {
				attempt := s.startJob("w1", withHint("app"))
				running = append(running, attempt)
				uses = append(uses, fsm.HintUse{Used: s.now, Lease: attempt.Lease})
				continue
			}
			i := random.IntN(len(running))
			attempt := running[i]
			running = slices.Delete(running, i, i+1)
			if random.IntN(3) == 0 {
				s.succeed(attempt)
			} else {
				s.endBeforeCommand(attempt, pb.OutcomeKind_OUTCOME_FAILED)
				uses = slices.DeleteFunc(uses, func(u fsm.HintUse) bool { return u.Lease == attempt.Lease })
			}
			var got []fsm.HintUse
			for h := range s.HintWorkers("linux", "app") {
				got = append(got, fsm.HintUse{Used: h.Used, Lease: h.Lease})
			}
			if want := uses[max(len(uses)-1, 0):]; !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: the hint's use is %v, want %v", seed, step, got, want)
			}
		}
		testenv.Must(t, s.Check())
	}
}
