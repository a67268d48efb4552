package plan

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/jobkind"
)

func TestWaitingSlots(t *testing.T) {
	gpu := Need{Labels: []fsm.Label{{Name: "gpu", Value: "yes"}}}
	keyed := func(client string) Job { return Job{Client: client, Concurrency: "deploy", AtMost: 1} }
	for name, c := range map[string]struct {
		policy    Policy
		hasWorker bool // the pool has a worker with 4 slots, one of which runs a job of client a
		jobs      []Job
		want      int
	}{
		"slots add up":             {Policy{}, true, []Job{{}, {Need: Need{Slots: 3}}}, 4},
		"no worker fits":           {Policy{}, true, []Job{{}, {Need: gpu}, {Need: Need{Slots: 5}}}, 1},
		"no worker to compare":     {Policy{}, false, []Job{{}, {Need: gpu}}, 2},
		"one key, several clients": {Policy{}, true, []Job{keyed("a"), keyed("a"), keyed("b"), {}}, 2},
		"limit of the pool":        {Policy{MaxRunning: 3}, true, []Job{{Client: "a"}, {Client: "a"}, {Client: "b"}, {Client: "b"}}, 2},
		"limit of each client":     {Policy{MaxRunningPerClient: 1}, true, []Job{{Client: "a"}, {Client: "b"}, {Client: "b"}}, 1},
		"key and limit":            {Policy{MaxRunning: 9}, true, []Job{keyed("a"), keyed("b"), {}}, 2},
	} {
		p := New(c.policy, fixedHistory{fakeHints{}, Costs{}})
		p.Resume()
		leased := 0
		if c.hasWorker {
			p.Join(Worker{Name: "w", Slots: 4, Features: jobkind.AllFeatures, Inactive: "is draining"})
			p.AddLease(Lease{ID: 1, Job: 100, Worker: "w", Slots: 1, Client: "a"})
			leased = 1
		}
		for i, j := range c.jobs {
			j.ID = fsm.JobID(i + 1)
			p.Queue(j)
		}
		if got := p.WaitingSlots(); got != c.want || p.LeasedSlots() != leased {
			t.Errorf("%s: %d slots wait and %d are leased, want %d and %d", name, got, p.LeasedSlots(), c.want, leased)
		}
	}
}
