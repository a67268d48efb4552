//go:build linux

package clustertest

import (
	"errors"
	"fmt"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/session"
)

// countCallers returns how many clients and workers have a connection to the node.
func (n *Node) countCallers() int {
	n.proxy.mu.Lock()
	defer n.proxy.mu.Unlock()
	return len(n.proxy.open) / 2 // each caller has two: one to the caller, and one to the node
}

// In a large pool, each worker keeps a spare connection to each node. A worker that reconnects over
// a spare connection keeps its lease. A worker whose capability was revoked is refused, even on a
// connection that was opened before the revocation.
func TestLargePoolReturnsOnSpareConns(t *testing.T) {
	testenv.Slow(t, "starts over a hundred workers")
	const workers, busy = 105, 20
	c := Start(t, Options{})
	valid := c.NewPool("p", nil)
	doomed, doomedID := c.NewCapability(&pb.CreateCapabilityRequest{Kind: pb.CapabilityKind_CAPABILITY_WORKER, Pools: []string{"p"}})
	builds := NewBuilds()
	for i := range workers {
		c.StartWorker(valid, "p", fmt.Sprint("w", i), 1, builds)
	}
	ctx, ledger, ci := c.Context(), c.NewLedger(builds), c.Client(c.NewClient("ci"))
	for i := range busy {
		_, err := ledger.Submit(ctx, ci, submit("p", fmt.Sprint("job", i), "hold", "gate"))
		c.must(err)
	}
	c.Wait("the jobs to run", func() bool { return len(builds.Started()) == busy })
	revoked := c.StartWorker(doomed, "p", "revoked", 1, builds)
	for _, n := range c.Nodes {
		c.Wait("each worker to have a connection to "+n.Name, func() bool { return n.countCallers() > workers })
	}

	admin := c.Client(c.Admin).Admin()
	c.Leader().Crash()
	_, err := admin.RevokeCapability(c.Context(), &pb.RevokeCapabilityRequest{Id: doomedID})
	c.must(err)
	c.Wait("the workers to return", func() bool {
		pool, _ := admin.GetPool(c.Context(), &pb.GetPoolRequest{Name: "p"})
		return pool.GetWorkersConnected() == workers
	})
	if _, ok := errors.AsType[*session.RefusedError](revoked.Wait()); !ok {
		t.Errorf("the worker with the revoked capability ended with %v", revoked.Wait())
	}
	builds.Release("gate")
	ledger.Verify(c.Admin)
	ledger.onlyAttempts()
}
