package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
)

// newElectedPool returns the plan of a new leader that expects w1, w2 and w3.
func newElectedPool(policy Policy, hints fakeHints, costs Costs) *Pool {
	p := New(policy, fixedHistory{hints, costs})
	p.Advance(1000)
	for _, name := range []string{"w1", "w2", "w3"} {
		p.ExpectWorker(&fsm.Worker{Name: name, Slots: 4})
	}
	p.Resume()
	return p
}

func checkNewGrants(t *testing.T, p *Pool, want string) {
	t.Helper()
	var have []string
	for _, g := range p.TakeGrants() {
		have = append(have, fmt.Sprintf("%d:%s", g.Job, g.Worker))
	}
	if got := strings.Join(have, " "); got != want {
		t.Errorf("the grants are %q, want %q", got, want)
	}
	checkIndexes(t, p)
}

func TestElectionKeepsJobsForWorkersWithTheirCaches(t *testing.T) {
	for _, policy := range []Policy{{}, {Steal: true}, {Steal: true, Learn: true, ByLoad: true}} {
		p := newElectedPool(policy, fakeHints{"a": {"w1"}, "b": {"w2"}, "c": {"w3"}, "d": {"dead"}}, Costs{Cached: 1000, Uncached: 60_000})
		for i, hint := range []string{"a", "b", "c", "d", ""} {
			p.Queue(Job{ID: fsm.JobID(i + 1), Hint: hint})
		}
		p.Join(Worker{Name: "w1", Slots: 8})
		checkNewGrants(t, p, "1:w1 4:w1 5:w1")
		if why := p.Explainer().Why(2, 0); !strings.Contains(why, `waiting up to 10s for worker "w2"`) {
			t.Errorf("job 2 is %s", why)
		}
		s := p.Suggest(Job{Hint: "b"})
		if s.Worker() != "" {
			t.Errorf("a new job goes to %s", s.Worker())
		}
		p.Withdraw(s)
		p.Join(Worker{Name: "w2", Slots: 4})
		checkNewGrants(t, p, "2:w2")
		p.Advance(1000 + electionGrace - 1)
		checkNewGrants(t, p, "")
		p.Advance(1000 + electionGrace)
		checkNewGrants(t, p, "3:w1")
	}
}

func TestElectionWaitEndsIfTheWorkerTakesNoJobs(t *testing.T) {
	p := newElectedPool(Policy{}, fakeHints{"b": {"w2"}}, Costs{Cached: 1000, Uncached: 60_000})
	p.Join(Worker{Name: "w1", Slots: 4})
	p.Queue(Job{ID: 1, Hint: "b"})
	checkNewGrants(t, p, "")
	p.Join(Worker{Name: "w2", Slots: 4, Inactive: "is draining"})
	checkNewGrants(t, p, "1:w1")
}

// Any copy of a cache will do, but a command wants the workspace that it used last.
func TestElectionWaitsForTheLatestWorkspace(t *testing.T) {
	for isWorkspace, want := range map[bool][2]string{false: {"1:w1", ""}, true: {"", "1:w2"}} {
		p := newElectedPool(Policy{Steal: true, Learn: true}, fakeHints{"h": {"w2", "w1"}}, Costs{Cached: 1000, Uncached: 60_000, IsWorkspace: isWorkspace})
		p.Queue(Job{ID: 1, Hint: "h", QueuedAt: 1000, Need: Need{Interactive: true}})
		p.Join(Worker{Name: "w1", Slots: 4, ExtraSlots: 1})
		checkNewGrants(t, p, want[0])
		p.Join(Worker{Name: "w2", Slots: 4, ExtraSlots: 1})
		checkNewGrants(t, p, want[1])
	}
}
