package plan

import (
	"strings"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

func TestLaterStepThatItsWorkerCannotRunIsStranded(t *testing.T) {
	const has = jobkind.WorkspaceSteps
	for want, need := range map[string]Need{
		"":                 {Features: jobkind.Secrets}, // a worker lacks that only for a while
		"has only 2 slots": {Slots: 3},
		"lacks a label":    {Labels: []fsm.Label{{Name: "gpu", Value: "yes"}}},
		"lacks the key":    {Key: "k"},
		"takes no":         {Kind: "sandbox"},
		"does not support": {Features: jobkind.Limits},
	} {
		p := New(Policy{}, fixedHistory{fakeHints{}, Costs{}})
		p.Resume()
		p.Join(Worker{Name: "home", Slots: 2, Kinds: []string{"command"}, Features: has})
		p.Join(Worker{Name: "other", Slots: 8, Labels: need.Labels, Keys: []string{"k"}, Features: jobkind.AllFeatures})
		need.Worker = "home"
		need.Features |= has
		p.Queue(Job{ID: 1, Need: need})
		stranded := p.ListStrandedSteps()
		if (len(stranded) == 0) != (want == "") || (want != "" && !strings.Contains(stranded[0].Why, want)) {
			t.Errorf("the stranded steps are %v, want one with %q", stranded, want)
		}
		p.UnbindJobs(func(string) bool { return false })
		if grants := p.TakeGrants(); len(grants) > 0 {
			t.Errorf("%q: the grants are %v", want, grants)
		}
	}
}

func TestWaitOfLaterStepBeginsAgainWhenItsWorkerReturns(t *testing.T) {
	p := New(Policy{}, fixedHistory{fakeHints{}, Costs{}})
	p.Resume()
	p.Queue(Job{ID: 1, Need: Need{Worker: "home", Features: jobkind.WorkspaceSteps}})
	now := int64(1)
	expectAfter := func(wait int64, want int) {
		t.Helper()
		now += wait
		p.Advance(now)
		if stranded := p.ListStrandedSteps(); len(stranded) != want {
			t.Fatalf("at %d, the stranded steps are %v", now, stranded)
		}
	}
	expectAfter(0, 0)
	expectAfter(stepWorkerWait-1, 0)
	p.Join(Worker{Name: "home", Slots: 1, Features: jobkind.WorkspaceSteps, Inactive: "is draining"})
	expectAfter(10*stepWorkerWait, 0)
	p.Leave("home")
	expectAfter(1, 0)
	expectAfter(stepWorkerWait-1, 0)
	expectAfter(1, 1)
}
