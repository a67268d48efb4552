package fsm_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/fsm/fsmtest"
	"github.com/weirbuild/weir/proto/pb"
)

// A client submits the same jobs twice: once mixed with extra jobs that it cancels before they
// start, and once without them. The extra jobs must never give a remaining job an earlier place,
// whatever the times, the rates and the order, and even if other jobs trade places with them.
func TestShareGainsNothingFromCancelledJobs(t *testing.T) {
	for seed := range uint64(400) {
		r := rand.New(rand.NewPCG(seed, 3))
		parks, honest := learningState(t), learningState(t)
		both := func(c *pb.Command) { fsmtest.Apply(t, parks, c); fsmtest.Apply(t, honest, c) }
		var parked []fsm.JobID
		var stay [][2]fsm.JobID // ids of each remaining job in the two states
		now := int64(1_000_000)
		for range 40 {
			now += int64(r.IntN(3) / 2 * r.IntN(30_000))
			switch n := r.IntN(10); {
			case n < 1:
				both(fsmtest.At(now, &pb.Command{Op: &pb.Command_SetClientRate{SetClientRate: &pb.SetClientRate{Name: "c", Rate: 0.5 + r.Float64()}}}))
			case n < 4:
				parked = append(parked, fsmtest.Apply(t, parks, fsmtest.At(now, fsmtest.Submit("c", "p", ""))).Job)
			case n < 7 && len(parked) > 0:
				i := r.IntN(len(parked))
				fsmtest.Apply(t, parks, fsmtest.At(now, fsmtest.Cancel(parked[i], "")))
				parked = append(parked[:i], parked[i+1:]...)
			case n < 8 && len(stay) > 0 && len(parked) > 0:
				last := stay[len(stay)-1]
				grant := fsmtest.At(now, fsmtest.Grant(last[0], "w"))
				grant.GetGrantLease().InPlaceOf = uint64(parked[0])
				fsmtest.Apply(t, parks, grant)
				fsmtest.Apply(t, honest, fsmtest.At(now, fsmtest.Grant(last[1], "w")))
				stay = stay[:len(stay)-1]
			default:
				submit := fsmtest.At(now, fsmtest.Submit("c", "p", "", func(c *pb.SubmitJob) { c.Priority = 1 }))
				got, want := submitJob(t, parks, submit), submitJob(t, honest, submit)
				if got.FairStart < want.FairStart {
					t.Fatalf("seed %d: a job starts at %d, and at %d for a client that parks none", seed, got.FairStart, want.FairStart)
				}
				stay = append(stay, [2]fsm.JobID{got.ID, want.ID})
			}
		}
	}
}

// A client that cancels all its waiting jobs, in any order, is back where it started, provided
// that the charges of the first jobs have not elapsed yet.
func TestShareRefundsCancelledJobs(t *testing.T) {
	for name, order := range map[string][]fsm.JobID{"oldest first": {1, 2, 3, 4}, "newest first": {4, 3, 2, 1}, "in any order": {3, 4, 2, 1}} {
		t.Run(name, func(t *testing.T) {
			s := learningState(t)
			for range order {
				fsmtest.Apply(t, s, fsmtest.At(1_000_000, fsmtest.Submit("c", "p", "")))
			}
			for _, id := range order {
				fsmtest.Apply(t, s, fsmtest.At(1_003_000, fsmtest.Cancel(id, "")))
			}
			if got := submitJob(t, s, fsmtest.Submit("c", "p", "")).FairStart; got != 1_003_000 {
				t.Errorf("the next job starts at %d", got)
			}
		})
	}
}

// Four jobs that are estimated at 10 s each run in parallel. Afterwards the client is charged the
// time that they really took, but never more than the estimate.
func TestShareIsCorrectedAfterShortJobs(t *testing.T) {
	for took, want := range map[int64]int64{1_000: 4_000, 10_000: 40_000, 20_000: 40_000} {
		s := learningState(t)
		const start = 1_000_000
		var leases []fsm.LeaseID
		for range 4 {
			job := submitJob(t, s, fsmtest.At(start, fsmtest.Submit("c", "p", "")))
			leases = append(leases, fsmtest.Apply(t, s, fsmtest.Grant(job.ID, "w")).Lease)
		}
		for _, lease := range leases {
			fsmtest.Apply(t, s, fsmtest.At(start+took, fsmtest.Finish(lease, fsmtest.Holder("p", "w"), pb.OutcomeKind_OUTCOME_SUCCEEDED)))
		}
		if got := submitJob(t, s, fsmtest.Submit("c", "p", "")).FairStart - start; got != want {
			t.Errorf("after jobs of %d ms, the next one starts at %d, want %d", took, got, want)
		}
	}
}

// Correcting a charge never lets a new job overtake a waiting job.
func TestShareIsNotCorrectedWhileJobsWait(t *testing.T) {
	s := learningState(t)
	first, waiting := submitJob(t, s, fsmtest.At(1_000_000, fsmtest.Submit("c", "p", ""))), submitJob(t, s, fsmtest.Submit("c", "p", ""))
	lease := fsmtest.Apply(t, s, fsmtest.Grant(first.ID, "w")).Lease
	fsmtest.Apply(t, s, fsmtest.At(1_000_001, fsmtest.Finish(lease, fsmtest.Holder("p", "w"), pb.OutcomeKind_OUTCOME_SUCCEEDED)))
	if next := submitJob(t, s, fsmtest.Submit("c", "p", "")); next.FairStart <= waiting.FairStart {
		t.Errorf("the new job starts at %d, and the older one at %d", next.FairStart, waiting.FairStart)
	}
}

// learningState is a state with a pool that learns and a client, at the newest level.
func learningState(t *testing.T) *fsm.State {
	return fsmtest.State(t,
		&pb.Command{Op: &pb.Command_SetFeatureLevel{SetFeatureLevel: &pb.SetFeatureLevel{Level: fsm.FeatureLevel}}},
		fsmtest.CreatePool("p", &pb.PoolConfig{Learn: pb.Switch_SWITCH_ON, Steal: pb.Switch_SWITCH_ON, UncachedCostMs: 10_000}), fsmtest.AddClient("c", 1),
		fsmtest.RegisterWorker("p", "w", 100))
}

func submitJob(t *testing.T, s *fsm.State, submit *pb.Command) *fsm.Job {
	t.Helper()
	j, r := s.Job(fsmtest.Apply(t, s, submit).Job)
	if r != nil {
		t.Fatal(fmt.Errorf("the job is gone: %w", r))
	}
	return j
}
