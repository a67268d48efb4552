package plan

import (
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
)

// newPoolWithLockedOutJob returns a pool at the time 1000, whose job 1 has lacked access on the worker "locked".
func newPoolWithLockedOutJob(t *testing.T) *Pool {
	p := New(Policy{}, fixedHistory{})
	p.Resume()
	p.Join(Worker{Name: "locked", Slots: 1})
	p.Join(Worker{Name: "other", Slots: 1, Inactive: "is not ready", IsUnready: true})
	p.Queue(Job{ID: 1, Need: Need{Avoid: []string{"locked"}, LackedAccess: []string{"locked"}}})
	p.Advance(1000)
	checkNewGrants(t, p, "")
	return p
}

func TestUnreadyWaitEnds(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Pool)
		want   string
	}{
		"ready":          {func(p *Pool) { p.SetInactive("other", "") }, "1:other"},
		"paused":         {func(p *Pool) { p.SetInactive("other", "is paused") }, "1:locked"},
		"gone":           {func(p *Pool) { p.Leave("other") }, "1:locked"},
		"time is over":   {func(p *Pool) { p.Advance(121_000) }, "1:locked"},
		"another reason": {func(p *Pool) { p.SetUnready("other", "is pruning") }, ""},
		"another job":    {func(p *Pool) { p.Queue(Job{ID: 2, Need: Need{Avoid: []string{"locked"}}}) }, "2:locked"},
	} {
		t.Run(name, func(t *testing.T) {
			p := newPoolWithLockedOutJob(t)
			p.Advance(120_000)
			if why := p.Explainer().Explain(1, 0).Why; !strings.Contains(why, `1s more for worker "other", which is not ready`) || !p.NeedsTick() {
				t.Errorf("the explanation is %q; needs a tick: %v", why, p.NeedsTick())
			}
			c.change(p)
			checkNewGrants(t, p, c.want)
		})
	}
}

// A worker often prunes its caches right after a long job.
func TestUnreadyWaitLeavesOutTheWaitForABusyWorker(t *testing.T) {
	p := newPoolWithLockedOutJob(t)
	p.Advance(61_000)
	p.AddLease(Lease{ID: 7, Job: 7, Worker: "other", Slots: 1})
	p.SetInactive("other", "")
	p.Advance(61_000)
	p.Advance(1_000_000)
	p.SetUnready("other", "is not ready")
	p.RemoveLease(7)
	p.Advance(1_000_000)
	p.Advance(1_059_000)
	checkNewGrants(t, p, "")
	p.Advance(1_060_000)
	checkNewGrants(t, p, "1:locked")
}

func TestUnreadyWaitIsGivenOnce(t *testing.T) {
	lack := func(worker string, at int64) fsm.Attempt {
		return fsm.Attempt{Worker: worker, Started: at, Ended: at,
			Outcome: &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_FAILED, MachineFault: pb.MachineFault_MACHINE_FAULT_NO_ACCESS}}
	}
	for name, c := range map[string]struct {
		attempts []fsm.Attempt
		want     []string
	}{
		"first":                {[]fsm.Attempt{lack("a", 0)}, []string{"a"}},
		"back without a wait":  {[]fsm.Attempt{lack("a", 0), lack("a", 1000)}, []string{"a"}},
		"after a busy worker":  {[]fsm.Attempt{lack("b", 0), lack("a", 500_000)}, []string{"a", "b"}},
		"back after its wait":  {[]fsm.Attempt{lack("a", 0), lack("a", 121_000)}, nil},
		"and then yet another": {[]fsm.Attempt{lack("a", 0), lack("a", 121_000), lack("b", 122_000)}, nil},
	} {
		if got := workersWithoutAccess(&fsm.Job{Attempts: c.attempts}); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
