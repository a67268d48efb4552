//go:build linux

package clustertest

import (
	"testing"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/pb"
)

// newOldPool makes a pool as the first release stored it, without any setting. It returns the workers' capability.
func (c *Cluster) newOldPool(name string) capability.Capability {
	workers := c.NewPool(name, nil)
	update := &pb.Command_UpdatePool{UpdatePool: &pb.UpdatePool{Name: name, Config: &pb.PoolConfig{}}}
	c.Wait("the pool to lose its settings", func() bool { // an election may come in between
		_, err := c.Leader().Server.Store().Propose(c.Context(), &pb.Command{Op: update})
		return err == nil
	})
	return workers
}

// A pool of an early release keeps OCluster's way of scheduling until an operator changes each part of it.
func TestOldPoolKeepsItsDefaults(t *testing.T) {
	t.Parallel()
	c := Start(t, Options{Nodes: 1})
	admin := c.Client(c.Admin).Admin()
	const load, ocluster = pb.ShareRule_SHARE_RULE_LOAD, pb.ShareRule_SHARE_RULE_OCLUSTER
	const on, off = pb.Switch_SWITCH_ON, pb.Switch_SWITCH_OFF
	c.newOldPool("old")
	c.NewPool("new", nil)
	c.NewPool("imported", &pb.PoolConfig{Shares: ocluster})
	for _, step := range []struct {
		update                  *pb.UpdatePoolRequest
		shares                  pb.ShareRule
		holdBack, reserveMemory pb.Switch
	}{
		{&pb.UpdatePoolRequest{Name: "new", Config: &pb.PoolConfig{Attempts: 5}}, load, on, on},
		{&pb.UpdatePoolRequest{Name: "imported", Config: &pb.PoolConfig{Attempts: 5}}, ocluster, off, off},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Attempts: 5}}, ocluster, off, off},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Shares: load}}, load, off, off},
		{&pb.UpdatePoolRequest{Name: "old", Config: &pb.PoolConfig{Shares: ocluster}}, ocluster, off, off},
		{&pb.UpdatePoolRequest{Name: "old", ToDefault: []string{"shares"}}, load, off, off},
		{&pb.UpdatePoolRequest{Name: "old", ToDefault: []string{"hold_back"}}, load, on, off},
	} {
		pool, err := admin.UpdatePool(c.Context(), step.update)
		c.must(err)
		if has := pool.Effective; has.Shares != step.shares || has.HoldBack != step.holdBack || has.ReserveMemory != step.reserveMemory {
			t.Errorf("after %v the pool has %v", step.update, has)
		}
	}
}
