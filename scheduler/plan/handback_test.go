package plan

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/jobkind"
)

func TestAtMostOnceJobAvoidsWorkersThatHandBack(t *testing.T) {
	p := New(Policy{}, fixedHistory{})
	p.Resume()
	p.Join(Worker{Name: "spot", Slots: 4, Features: jobkind.AtMostOnce, HandsBack: true})
	p.Join(Worker{Name: "steady", Slots: 1, Features: jobkind.AtMostOnce})
	p.Queue(Job{ID: 1, Need: Need{Features: jobkind.AtMostOnce}})
	p.Queue(Job{ID: 2, Need: Need{Features: jobkind.AtMostOnce}})
	p.Queue(Job{ID: 3})
	checkNewGrants(t, p, "1:steady 3:spot")
	p.SetInactive("steady", "is draining")
	checkNewGrants(t, p, "2:spot")
}

var deploymentNeed = Need{Features: jobkind.AtMostOnce}

// newSpotAndSteadyPool returns a pool at the time 1000, whose worker "steady" has been granted a job.
func newSpotAndSteadyPool(t *testing.T) *Pool {
	p := New(Policy{}, fixedHistory{})
	p.Resume()
	p.Advance(1000)
	p.Join(Worker{Name: "spot", Slots: 4, Features: jobkind.AtMostOnce, HandsBack: true})
	p.Join(Worker{Name: "steady", Slots: 1, Features: jobkind.AtMostOnce})
	p.Queue(Job{ID: 1, QueuedAt: 1000, Need: deploymentNeed})
	checkNewGrants(t, p, "1:steady")
	return p
}

func TestHandBackAvoidanceEnds(t *testing.T) {
	for waitLimit, avoidance := range map[int64]int64{0: 900_000, 40_000: 20_000, 7_200_000: 3_600_000} {
		p := newSpotAndSteadyPool(t)
		p.Queue(Job{ID: 2, QueuedAt: 1000, WaitLimit: waitLimit, Need: deploymentNeed})
		p.Advance(avoidance)
		checkNewGrants(t, p, "")
		if details := strings.Join(p.Explainer().Explain(2, 0).Details, "; "); !strings.Contains(details, "--hand-back for another 1s") || !p.NeedsTick() {
			t.Errorf("the explanation is %q; needs a tick: %v", details, p.NeedsTick())
		}
		p.Advance(avoidance + 1000)
		checkNewGrants(t, p, "2:spot")
	}
}

func TestHandBackAvoidanceKeepsTheOrderOfAKey(t *testing.T) {
	p := newSpotAndSteadyPool(t)
	p.Queue(Job{ID: 2, QueuedAt: 1000, WaitLimit: 40_000, Concurrency: "k", AtMost: 1, Need: deploymentNeed})
	p.Queue(Job{ID: 3, QueuedAt: 1000, WaitLimit: 30_000, Concurrency: "k", AtMost: 1, Need: deploymentNeed})
	p.Advance(16_000)
	checkNewGrants(t, p, "")
	p.Advance(21_000)
	checkNewGrants(t, p, "2:spot")
}

func TestHandBackWorkerStaysTheSecondChoice(t *testing.T) {
	p := newSpotAndSteadyPool(t)
	p.Join(Worker{Name: "idle", Slots: 1, Features: jobkind.AtMostOnce})
	p.Advance(1_000_000)
	p.Queue(Job{ID: 2, QueuedAt: 1000, Need: deploymentNeed})
	checkNewGrants(t, p, "2:idle")
}
