package plan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
)

// newFullPool returns a pool with one worker, whose four slots and one extra slot are all held by
// client app.
func newFullPool() *Pool {
	p := New(Policy{ByLoad: true}, fixedHistory{fakeHints{}, Costs{Cached: 1000, Uncached: 1000}})
	p.Resume()
	p.Join(Worker{Name: "w", Slots: 4, ExtraSlots: 1})
	p.AddLease(Lease{ID: 1, Job: 101, Worker: "w", Slots: 4, Client: "app"})
	p.AddLease(Lease{ID: 2, Job: 102, Worker: "w", Slots: 1, Client: "app", Interactive: true})
	return p
}

func checkExplanation(t *testing.T, p *Pool, id fsm.JobID, want string) {
	t.Helper()
	if got := fmt.Sprint(p.Explainer().Explain(id, 0)); !strings.Contains(got, want) {
		t.Errorf("job %d: got %s, want %q in it", id, got, want)
	}
}

func TestShareLeavesOutWhatClientsCannotUse(t *testing.T) {
	p := newFullPool()
	p.SetClientRate("ops", 7)
	p.Queue(Job{ID: 1, Client: "app"})
	p.Queue(Job{ID: 2, Client: "ops", Need: Need{Labels: []fsm.Label{{Name: "typo", Value: "yes"}}}})
	checkExplanation(t, p, 1, "its share is 4;")
	p.Queue(Job{ID: 3, Client: "ops"})
	checkExplanation(t, p, 1, "its share is 0.5;")
	p.SetClientLimit("ops", 1)
	checkExplanation(t, p, 1, "its share is 3;")
	checkExplanation(t, p, 3, "its share is 1;")
}

func TestExplanationNamesWhatGoesFirst(t *testing.T) {
	p := newFullPool()
	p.Queue(Job{ID: 1, Client: "app", Urgent: true})
	p.Queue(Job{ID: 2, Client: "docs", Concurrency: "deploy", AtMost: 1})
	p.Queue(Job{ID: 3, Client: "ops", Concurrency: "deploy", AtMost: 1})
	p.Queue(Job{ID: 4, Client: "ops", Need: Need{Interactive: true}})
	checkExplanation(t, p, 1, "it is urgent")
	checkExplanation(t, p, 2, "urgent jobs are waiting")
	checkExplanation(t, p, 3, "the next is job 2 of client docs")
	checkExplanation(t, p, 4, "1 of their 1 extra slot in use")
}

func TestRecentAverageCoversOnlyTheLeadersTime(t *testing.T) {
	p := newFullPool()
	p.Queue(Job{ID: 1, Client: "app"})
	checkExplanation(t, p, 1, "recently held 5 on average")
	p.Advance(40_000)
	checkExplanation(t, p, 1, "recently held 5 on average")
	p.RemoveLease(2)
	p.Advance(80_000)
	checkExplanation(t, p, 1, "recently held 4.5 on average")
}

func TestLeasesFromBeforeAnElectionDoNotCountAtALabel(t *testing.T) {
	p := New(Policy{ByLoad: true}, fixedHistory{fakeHints{}, Costs{Cached: 1000, Uncached: 1000}})
	gpu := []fsm.Label{{Name: "gpu", Value: "yes"}}
	p.AddLease(Lease{ID: 1, Job: 101, Worker: "plain", Slots: 4, Client: "app"})
	p.AddLease(Lease{ID: 2, Job: 102, Worker: "gpu", Slots: 1, Client: "docs"})
	p.Queue(Job{ID: 1, Client: "docs", Need: Need{Labels: gpu}})
	p.Queue(Job{ID: 2, Client: "app", Need: Need{Labels: gpu}})
	p.Resume()
	p.Join(Worker{Name: "plain", Slots: 4})
	p.Join(Worker{Name: "gpu", Slots: 2, Labels: gpu})
	if grants := p.TakeGrants(); len(grants) != 1 || grants[0].Job != 2 {
		t.Errorf("got %v, want a grant of job 2", grants)
	}
}
