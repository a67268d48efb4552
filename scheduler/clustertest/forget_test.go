//go:build linux

package clustertest

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A running worker cannot be forgotten, but a stopped one can.
func TestAConnectedWorkerIsNotForgotten(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := Start(t, Options{})
	with := c.NewPool("p", nil)
	w := c.StartWorker(with, "p", "w1", 1, NewBuilds())
	admin := c.Client(c.Admin).Admin()
	state := func() string {
		for _, w := range c.listWorkers(admin, "p") {
			return w.State
		}
		return ""
	}
	c.Wait("the worker to be ready", func() bool { return state() == "ready" })
	forget := &pb.ForgetWorkerRequest{Pool: "p", Name: "w1"}
	_, err := admin.ForgetWorker(c.Context(), forget)
	if client.Reason(err) != reason.Refused || !strings.Contains(err.Error(), "worker w1 of pool p is connected and would register again: stop it first") {
		t.Errorf("a worker that is connected: %v", err)
	}
	if got := state(); got != "ready" {
		t.Errorf("after the refusal it is %q", got)
	}
	c.must(w.Stop())
	c.Wait("the worker to be gone", func() bool { return state() == "disconnected" })
	_, err = admin.ForgetWorker(c.Context(), forget)
	c.must(err)
	if left := c.listWorkers(admin, "p"); len(left) != 0 {
		t.Errorf("forgotten, and still there: %v", left)
	}
}

// Right after an election, workers are still looking for the new leader. A worker that has not
// reconnected yet must not be forgotten, because it would lose its paused state.
func TestAWorkerIsNotForgottenRightAfterAnElection(t *testing.T) {
	c := Start(t, Options{})
	with := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: 60_000})
	w := c.StartWorker(with, "p", "w1", 1, NewBuilds())
	cl := c.Client(c.Admin)
	state := func() string {
		for _, w := range c.listWorkers(cl.Admin(), "p") {
			return w.State
		}
		return ""
	}
	c.Wait("the worker to be ready", func() bool { return state() == "ready" })
	c.must(w.Stop()) // as if the worker had not found the new leader yet
	c.Transfer(cl, c.Followers()[0])
	c.Wait("the new leader to know of it", func() bool { return state() == statename.WorkerAwaited })
	_, err := cl.Admin().ForgetWorker(c.Context(), &pb.ForgetWorkerRequest{Pool: "p", Name: "w1"})
	if client.Reason(err) != reason.Refused || !strings.Contains(err.Error(), "may still be looking for the new leader") {
		t.Errorf("a worker that is awaited: %v", err)
	}
}

// A machine that died silently leaves its session open. Its name can be freed before the session times out.
func TestASilentWorkerCanBeForgotten(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	c := Start(t, Options{Nodes: 1})
	// the worker counts as silent after 5 s, and its session ends after 10 s
	with := c.NewPool("p", &pb.PoolConfig{LeaseTtlMs: 10_000})
	session, err := pb.NewWorkerServiceClient(rawConn(t, c, with, c.Nodes[0])).Session(withBearerToken(c.Context(), with))
	c.must(err)
	c.must(session.Send(&pb.WorkerMessage{Hello: &pb.WorkerHello{Pool: "p", Name: "w1", InstanceKey: bytes.Repeat([]byte("k"), 32), Slots: 1, BootId: "b"}}))
	admin := c.Client(c.Admin).Admin()
	c.Wait("its silence", func() bool {
		all := c.listWorkers(admin, "p")
		return len(all) == 1 && all[0].State == statename.WorkerSilent
	})
	_, err = admin.ForgetWorker(c.Context(), &pb.ForgetWorkerRequest{Pool: "p", Name: "w1"})
	c.must(err)
	for err = nil; err == nil; {
		_, err = session.Recv()
	}
	if client.Reason(err) != reason.Refused || !strings.Contains(err.Error(), "forgotten by an operator") {
		t.Errorf("its session ended with %v", err)
	}
}

// listWorkers lists the workers of a pool as the leader knows them.
func (c *Cluster) listWorkers(admin pb.AdminServiceClient, pool string) []*pb.Worker {
	c.t.Helper()
	list, err := admin.ListWorkers(c.Context(), &pb.ListWorkersRequest{Pool: pool})
	c.must(err)
	return list.Workers
}
