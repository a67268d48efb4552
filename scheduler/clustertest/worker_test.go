//go:build linux

package clustertest

import (
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// nodesOf returns the names of all nodes, for Network.Split.
func nodesOf(c *Cluster) []string {
	var all []string
	for _, n := range c.Nodes {
		all = append(all, n.Name)
	}
	return all
}

// jobAt reads a job from the leader's own state.
func jobAt(c *Cluster, id uint64) *fsm.Job {
	c.t.Helper()
	var job *fsm.Job
	c.Leader().Server.Store().View(func(st *fsm.State) {
		found, err := st.Job(fsm.JobID(id))
		c.must(err)
		job = found
	})
	return job
}

// leastHold is the minimum time that leases last once all workers are silent: twice the local
// profile's lease TTL, minus the time since the last heartbeat.
const leastHold = 2*4*time.Second - 1200*time.Millisecond

// All workers are silent for longer than the lease TTL. The leader first suspects its own network
// and transfers its leadership, so the leases last for one more TTL. Then the attempts count as
// lost and the jobs run again. The old attempts' results are ignored.
func TestAllWorkersFallSilent(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(c *scheduler.Config) { c.Profile = "local" }}) // the test waits for three leases' time
	worker := c.NewPool("p", nil)
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 2, builds)
	c.StartWorker(worker, "p", "w2", 2, builds)
	ci := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	ctx := c.Context()
	var jobs []uint64
	for _, id := range []string{"a", "b", "c"} {
		job, err := ledger.Submit(ctx, c.Client(ci), submit("p", id, "hold", "gate"))
		c.must(err)
		jobs = append(jobs, job)
	}
	c.Wait("the jobs to run", func() bool { return len(builds.Started()) == 3 })
	currentTerm := func() uint64 { return c.Leader().Server.Store().Node().Status().Term }
	term, cut := currentTerm(), c.Leader().Server.Store().Now()
	c.Net.Split([]string{Outside}, nodesOf(c))
	// On a crowded machine there may be an election before that, or one after it that
	// gives leadership back.
	c.Wait("a leader to suspect itself", func() bool { return strings.Contains(c.Log(), "many workers fell silent at once") })
	c.Wait("another term", func() bool { return currentTerm() > term })
	for _, job := range jobs {
		c.Wait("the lease to be lost", func() bool {
			return jobAt(c, job).Attempts[0].Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_LOST
		})
		held := time.Duration(jobAt(c, job).Attempts[0].Ended-cut) * time.Millisecond
		if held < leastHold {
			t.Errorf("job %d: the lease was given up %v after the cut, want at least %v", job, held, leastHold)
		}
	}
	c.Net.Heal()
	c.Wait("the jobs to run again", func() bool { return len(builds.Started()) == 6 })
	builds.Release("gate")
	ledger.Verify(c.Admin)
	for _, job := range jobs {
		if j := jobAt(c, job); len(j.Attempts) != 2 || j.Outcome.GetKind() != pb.OutcomeKind_OUTCOME_SUCCEEDED {
			t.Errorf("job %d: %d attempts, %v", job, len(j.Attempts), j.Outcome)
		}
	}
}

// A cut of five seconds between all workers and all nodes restarts nothing, with
// the default settings.
func TestShortCutRestartsNothing(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(c *scheduler.Config) { c.Profile = "default" }})
	worker := c.NewPool("p", nil)
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 4, builds)
	ci := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	ctx := c.Context()
	for _, id := range []string{"a", "b", "c"} {
		_, err := ledger.Submit(ctx, c.Client(ci), submit("p", id, "hold", "gate"))
		c.must(err)
	}
	c.Wait("the jobs to run", func() bool { return len(builds.Started()) == 3 })
	c.Net.Split([]string{Outside}, nodesOf(c))
	<-time.After(5 * time.Second) // weir promises that an outage of this length is harmless
	c.Net.Heal()
	builds.Release("gate")
	ledger.Verify(c.Admin)
	ledger.onlyAttempts()
}

// A worker that is killed and comes back gives its attempts up at once.
func TestWorkerRestarts(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Nodes: 1})
	worker := c.NewPool("p", nil)
	builds := NewBuilds()
	first := c.StartWorker(worker, "p", "w1", 1, builds)
	ci := c.NewClient("ci")
	ledger := c.NewLedger(builds)
	job, err := ledger.Submit(c.Context(), c.Client(ci), submit("p", "a", "hold", "gate"))
	c.must(err)
	c.Wait("the job to run", func() bool { return len(builds.Started()) == 1 })
	c.must(first.Stop())
	c.StartWorker(worker, "p", "w1", 1, builds)
	c.Wait("the job to run again", func() bool { return len(builds.Started()) == 2 })
	builds.Release("gate")
	ledger.Verify(c.Admin)
	if j := jobAt(c, job); len(j.Attempts) != 2 || j.Attempts[0].Outcome.GetKind() != pb.OutcomeKind_OUTCOME_WORKER_ERROR {
		t.Errorf("the job's attempts: %v", j.Attempts)
	}
}
