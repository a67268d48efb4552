package plan

import (
	"maps"
	"slices"
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

func TestUnrunnableJobsAreThoseThatNoKnownWorkerFits(t *testing.T) {
	gpu := []fsm.Label{{Name: "gpu", Value: "yes"}}
	p := New(Policy{}, fixedHistory{fakeHints{}, Costs{}})
	p.Resume()
	p.Join(Worker{Name: "paused", Slots: 2, Kinds: []string{"command"}, Inactive: "is paused"})
	for i, need := range []Need{
		{Kind: "command"}, {Kind: "docker"}, {Kind: "command", Slots: 3}, {Kind: "command", Labels: gpu}, {Kind: "command", Features: jobkind.Caches},
	} {
		p.Queue(Job{ID: fsm.JobID(i + 1), Client: "c", Need: need})
	}
	paused, away := &fsm.Worker{Name: "paused", Slots: 2}, &fsm.Worker{Name: "away", Slots: 1, Labels: gpu}
	for _, c := range []struct {
		registered []*fsm.Worker
		want       []fsm.JobID
	}{
		{nil, []fsm.JobID{1, 2, 3, 4, 5}},
		{[]*fsm.Worker{paused}, []fsm.JobID{2, 3, 4, 5}},
		{[]*fsm.Worker{paused, away}, []fsm.JobID{3}},
	} {
		got := slices.Sorted(maps.Keys(p.Unrunnable(c.registered)))
		if n := p.CountUnrunnable(c.registered); !slices.Equal(got, c.want) || n != len(got) {
			t.Errorf("with %d workers: %d jobs, %v; want %v", len(c.registered), n, got, c.want)
		}
	}
}
