//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/seal"
	"github.com/weirbuild/weir/workerd"
)

// A pool created before the upgrade keeps OCluster's fair-share rule until an operator changes it.
// Newer pools get the load rule, and a worker that stayed connected gets its extra slots.
func TestSharesAndExtraSlotsAfterAnUpgrade(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Older: fsm.ShareRuleLevel - 1})
	c.StartWorker(c.NewPool("old", nil), "old", "w", 1, NewBuilds(), func(cfg *workerd.Config) { cfg.ExtraSlots = 1 })
	admin := c.Client(c.Admin).Admin()
	hasWorkerWith := func(extraSlots uint32) bool {
		r, err := admin.ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: "old"})
		return err == nil && len(r.Workers) == 1 && r.Workers[0].Connected && r.Workers[0].ExtraSlots == extraSlots
	}
	c.Wait("the worker", func() bool { return hasWorkerWith(0) })

	older := c.Nodes[2]
	older.Stop()
	older.Level = 0
	older.Start()
	c.awaitLevel(fsm.FeatureLevel)
	c.Wait("the worker's extra slot", func() bool { return hasWorkerWith(1) })

	c.NewPool("new", nil)
	const load, ocluster = pb.ShareRule_SHARE_RULE_LOAD, pb.ShareRule_SHARE_RULE_OCLUSTER
	key, err := seal.NewKey()
	testenv.Must(t, err)
	c.NewPool("imported", &pb.PoolConfig{Recipient: key.Recipient()}) // as release 0.4.0 imports it
	for _, step := range []struct {
		update *pb.UpdatePoolRequest
		want   pb.ShareRule
	}{
		{&pb.UpdatePoolRequest{Name: "new", Config: &pb.PoolConfig{Attempts: 5}}, load},
		{&pb.UpdatePoolRequest{Name: "imported", Config: &pb.PoolConfig{Attempts: 5}}, ocluster},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Attempts: 5}}, ocluster},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Shares: load}}, load},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Shares: ocluster}}, ocluster},
		{&pb.UpdatePoolRequest{Name: "old", ToDefault: []string{"shares"}}, load},
	} {
		var pool *pb.Pool
		c.Wait("the update", func() bool { // an election may come in between
			var err error
			pool, err = admin.UpdatePool(c.Context(), step.update)
			return err == nil
		})
		if pool.Effective.Shares != step.want {
			t.Errorf("after %v the rule is %v, want %v", step.update, pool.Effective.Shares, step.want)
		}
	}
}
