package plan

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
)

// sharedCaches is a history in which every worker with an even number has every cache.
type sharedCaches struct{}

func (sharedCaches) Has(_, worker string) bool    { return worker[len(worker)-1]%2 == 0 }
func (sharedCaches) Workers(string, int) []string { return []string{"w0", "w2", "w4"} }
func (sharedCaches) Costs(_, hint string) Costs {
	return Costs{Cached: 10_000, Uncached: 600_000, Measured: true, IsWorkspace: jobkind.IsWorkspaceHint(hint)}
}

func TestFailuresCountOnlyWhatMayBeTheWorkersFault(t *testing.T) {
	const failed = pb.OutcomeKind_OUTCOME_FAILED
	for outcome, want := range map[*pb.Outcome]bool{
		{Kind: failed}: true,
		{Kind: pb.OutcomeKind_OUTCOME_WORKER_ERROR}:                     true,
		{Kind: failed, MemoryKill: pb.MemoryKill_MEMORY_KILL_MACHINE}:   true,
		{Kind: failed, MemoryKill: pb.MemoryKill_MEMORY_KILL_OWN_LIMIT}: false,
		{Kind: pb.OutcomeKind_OUTCOME_CANCELLED}:                        false,
		{Kind: pb.OutcomeKind_OUTCOME_TIMED_OUT}:                        false,
		{Kind: pb.OutcomeKind_OUTCOME_WORKER_LOST}:                      false,
	} {
		if got := MayBeWorkersFault(&fsm.Job{Submission: &fsm.Submission{}}, 1, outcome); got != want {
			t.Errorf("%v counts: %v, want %v", outcome, got, want)
		}
	}
}

// failingHistory drives a pool in which most attempts fail on w0 and w1, and few on the others.
type failingHistory struct {
	*Pool
	random  *rand.Rand
	lastJob fsm.JobID
	running []Lease
}

func TestHoldsKeepTheIndexesRight(t *testing.T) {
	stepsWithHolds, stepsWithSuspects := 0, 0
	seeds := testenv.Shrink(t, 20, 6)
	for seed := range uint64(seeds) {
		policy := Policy{HoldBack: true, ByLoad: seed%2 == 0, Steal: seed%3 > 0, Learn: true, WideAfter: 60_000, MaxRunningPerClient: int(seed % 5 * 2)}
		h := &failingHistory{Pool: New(policy, sharedCaches{}), random: rand.New(rand.NewPCG(seed, 3))}
		h.Advance(1)
		h.Resume()
		for step := range 1500 {
			h.takeStep()
			h.startGrants()
			checkIndexes(t, h.Pool)
			h.checkHolds(t)
			if t.Failed() {
				t.Fatalf("seed %d, step %d", seed, step)
			}
			stepsWithHolds += min(len(h.heldBack), 1)
			stepsWithSuspects += min(len(h.suspects), 1)
		}
	}
	if min(stepsWithHolds, stepsWithSuspects) < 100*seeds {
		t.Errorf("workers were held back in only %d steps, and suspected in %d", stepsWithHolds, stepsWithSuspects)
	}
}

func (h *failingHistory) takeStep() {
	no := h.random.IntN(5)
	name, gpu := fmt.Sprint("w", no), []fsm.Label{{Name: "gpu", Value: "yes"}}
	switch n := h.random.IntN(100); {
	case n < 6:
		h.Join(Worker{Name: name, Slots: uint32(1 + no%3), ExtraSlots: uint32(no % 2), Labels: gpu[:no/3]})
	case n < 7:
		h.Leave(name)
	case n < 10:
		h.SetInactive(name, []string{"", "", "is draining"}[n%3])
	case n < 11:
		h.ClearFailures(name)
	case n < 12:
		policy := h.policy
		policy.HoldBack = h.random.IntN(4) > 0
		h.SetPolicy(policy)
	case n < 22:
		h.Advance(h.now + h.random.Int64N(40_000))
	case n < 50:
		h.lastJob++
		need := Need{Slots: uint32(1 + h.random.IntN(5)/4), Labels: gpu[:h.random.IntN(5)/4], Interactive: h.random.IntN(12) == 0}
		if h.random.IntN(5) == 0 {
			need.Avoid = []string{name}
		}
		h.Queue(Job{
			ID:       h.lastJob,
			QueuedAt: h.now,
			Client:   fmt.Sprint("c", h.random.IntN(3)),
			Hint:     []string{"", "", "a", "b", "weir-workspace/c"}[n%5],
			Need:     need,
		})
	case len(h.running) > 0:
		h.endAttempt(h.random.IntN(len(h.running)))
	}
}

func (h *failingHistory) endAttempt(i int) {
	l := h.running[i]
	h.running = append(h.running[:i], h.running[i+1:]...)
	outcome := &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED}
	if isSound := l.Worker > "w1"; isSound == (h.random.IntN(20) > 0) {
		outcome.Kind = pb.OutcomeKind_OUTCOME_SUCCEEDED
	}
	j := &fsm.Job{ID: l.Job, Submission: &fsm.Submission{Client: l.Client, Hint: l.Hint, Terms: fsm.Terms{Interactive: l.Interactive}}}
	h.recordOutcome(j, &fsm.Attempt{Worker: l.Worker, Started: l.Started, Ended: h.now, Outcome: outcome})
	h.RemoveLease(l.ID)
}

func (h *failingHistory) startGrants() {
	for len(h.grants) > 0 {
		for _, g := range h.TakeGrants() {
			j := h.jobs[g.Job]
			l := Lease{
				ID: fsm.LeaseID(g.Job), Job: g.Job, Worker: g.Worker, Slots: uint32(j.occupancy.slots),
				Client: j.client, Hint: j.hint, Started: h.now, Interactive: j.class.interactive,
			}
			h.running = append(h.running, l)
			h.AddLease(l)
			h.ResolveGrant(g.Job, false)
		}
	}
}

// checkHolds checks the limit on held-back workers, and that holding back leaves no class without a
// worker.
func (h *failingHistory) checkHolds(t *testing.T) {
	if len(h.heldBack) > 1 {
		t.Errorf("%d of five workers are held back", len(h.heldBack))
	}
	for _, c := range h.classes {
		couldRun, fits := false, false
		for _, w := range h.workers {
			couldRun = couldRun || (w.isActive() && c.couldRun(w))
			fits = fits || (w.isActive() && c.fitsWorker(w))
		}
		if couldRun && !fits {
			t.Errorf("class %q is left without a worker", c.key)
		}
	}
}
