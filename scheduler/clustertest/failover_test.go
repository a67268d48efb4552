//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

func TestFailoverKeepsLeaseAndCacheMap(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{})
	worker := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: 60_000})
	// The worker knows only a follower, which must redirect it.
	worker, err := capability.New(worker.Token(), c.clientAddresses(c.Followers()[0]), worker.Pins())
	c.must(err)
	builds := NewBuilds()
	c.StartWorker(worker, "p", "w1", 1, builds)
	ci, ledger := c.Client(c.NewClient("ci")), c.NewLedger(builds)

	hinted := submit("p", "hinted", "ok", "100")
	hinted.Spec.CacheHint = "app"
	id, err := ledger.Submit(c.Context(), ci, hinted)
	c.must(err)
	_, err = watchUntilFinished(c.Context(), ci, id)
	c.must(err)
	_, err = ledger.Submit(c.Context(), ci, submit("p", "held", "hold", "gate"))
	c.must(err)
	c.Wait("the second job to run", func() bool { return len(builds.Started()) == 2 })

	old := c.Leader()
	old.Crash()
	c.Leader().Server.Store().View(func(st *fsm.State) {
		if !st.HasHint("p", "app", "w1") {
			t.Error("the new leader does not know the worker's cache")
		}
	})
	old.Start()
	builds.Release("gate")
	ledger.Verify(c.Admin)
	ledger.onlyAttempts()
}
