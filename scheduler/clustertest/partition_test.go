//go:build linux

package clustertest

import (
	"testing"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler"
)

// The leader hears from no worker, suspects a partition and transfers leadership. The next leader
// hears nothing either, waits, and expires the leases. When the network is back, the old builds are
// killed before they can report, and a second attempt completes each job.
func TestPartitionFromAllWorkersRetriesJobs(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Change: func(cfg *scheduler.Config) { cfg.Profile = "default" }})
	builds := NewBuilds()
	access := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: 4500})
	c.StartWorker(access, "p", "w1", 2, builds)
	c.StartWorker(access, "p", "w2", 1, builds) // one silent worker alone causes no transfer
	ctx, ci := c.Context(), c.Client(c.NewClient("ci"))
	ledger := c.NewLedger(builds)
	for _, key := range []string{"a", "b", "c"} {
		_, err := ledger.Submit(ctx, ci, &pb.SubmitRequest{
			Pool: "p", Spec: Job("hold", "gate"), Key: &pb.RequestKey{Id: key, CreatedMs: time.Now().UnixMilli()},
		})
		testenv.Must(t, err)
	}
	c.Wait("the builds to start", func() bool { return len(builds.Started()) == 3 })

	currentTerm := func() uint64 { return c.Leader().Server.Store().Node().Status().Term }
	term := currentTerm()
	for _, n := range c.Nodes {
		c.Net.Cut(Outside, n.Name)
		c.Net.Cut(n.Name, Outside)
	}
	// On a busy machine, the same node may win the election after the transfer. That is still a new term.
	c.Wait("another term", func() bool { return currentTerm() > term })
	lost := func() int { return lostAttempts(c.Leader()) }
	if lost() != 0 {
		t.Error("leases were given up before another node has tried")
	}
	c.Wait("the leases to be given up", func() bool { return lost() == 3 })
	c.Net.Heal()
	// An old build that ended by itself now would still count.
	c.Wait("the second attempts to start", func() bool { return len(builds.Started()) == 6 })
	builds.Release("gate")
	ledger.Verify(c.Admin)
	c.Leader().Server.Store().View(func(s *fsm.State) {
		for j := range s.AllJobs() {
			if len(j.Attempts) != 2 {
				t.Errorf("job %d took %d attempts", j.ID, len(j.Attempts))
			}
		}
	})
}

// lostAttempts counts the first attempts that ended because their worker was lost.
func lostAttempts(n *Node) (lost int) {
	n.Server.Store().View(func(s *fsm.State) {
		for j := range s.AllJobs() {
			if a, ok := j.Attempt(1); ok && a.Outcome.GetKind() == pb.OutcomeKind_OUTCOME_WORKER_LOST {
				lost++
			}
		}
	})
	return lost
}
