package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

const farRoundTrip = 30 * time.Millisecond

// placedNode returns a node with the given round-trip time. It answers every submit with number as
// the job id.
func placedNode(number uint64, state string, roundTrip time.Duration) *fakeNode {
	return &fakeNode{roundTrip: roundTrip, submit: acceptAsJob(number), status: func() (*pb.NodeStatus, error) {
		time.Sleep(roundTrip)
		return &pb.NodeStatus{State: state, LeaderName: "n"}, nil
	}}
}

// placedClient returns a client that tries the first node first, and a counter of the client's
// dials.
func placedClient(t *testing.T, nodes ...*fakeNode) (*Client, *atomic.Int32) {
	c, dials := newMemoryCluster(t, nodes...), new(atomic.Int32)
	cl := c.client(t, Options{})
	cl.pool.headStart = nearRoundTrip
	cl.pool.dialer.Connect = func(ctx context.Context, address string) (net.Conn, error) {
		dials.Add(1)
		for _, n := range nodes {
			if n.addr == address && retry.Sleep(ctx, n.roundTrip) != nil {
				return nil, ctx.Err()
			}
		}
		return c.memory.Dial(ctx, address)
	}
	return cl, dials
}

func checkCallGoesTo(t *testing.T, cl *Client, number uint64) {
	t.Helper()
	if reply, err := cl.Submit(t.Context(), &pb.SubmitRequest{}); reply.GetJob() != number {
		t.Errorf("the call went to node %d, want %d: %v", reply.GetJob(), number, err)
	}
}

func TestNearestNodeGetsCallsWithoutExtraConnectionsOnOneSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, dials := placedClient(t, placedNode(1, "follower", time.Millisecond), placedNode(2, "leader", 0))
		checkCallGoesTo(t, cl, 1)
		if dials.Load() != 1 {
			t.Errorf("%d connections on one site", dials.Load())
		}
		cl, _ = placedClient(t, placedNode(1, "follower", farRoundTrip), placedNode(2, "follower", time.Hour), placedNode(3, "leader", 0))
		begun := time.Now()
		checkCallGoesTo(t, cl, 3)
		if took := time.Since(begun); took > nearRoundTrip {
			t.Errorf("finding the near node took %v", took)
		}
	})
}

func TestNearestNodeIsLeftWhileItIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isBack atomic.Bool
		near := &fakeNode{
			submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
				if !isBack.Load() {
					return nil, noLeader
				}
				return &pb.SubmitReply{Job: 1}, nil
			},
			status: func() (*pb.NodeStatus, error) {
				if !isBack.Load() {
					return candidateStatus()
				}
				return &pb.NodeStatus{State: "follower", LeaderName: "n"}, nil
			},
		}
		far := placedNode(2, "leader", farRoundTrip)
		cl, _ := placedClient(t, near, far)
		if n, err := cl.pool.readyBulkNode(t.Context()); err != nil || n.addr != far.addr {
			t.Errorf("pieces do not go to the far node: %v", err)
		}
		for range 3 {
			checkCallGoesTo(t, cl, 2)
			time.Sleep(2 * reviewInterval)
		}
		isBack.Store(true)
		checkCallGoesTo(t, cl, 2)
		time.Sleep(time.Second)
		checkCallGoesTo(t, cl, 1)
	})
}

func TestNearestNodeGetsPiecesUnlessAFollowerIsAboutAsNear(t *testing.T) {
	for roundTrip, want := range map[time.Duration]int{time.Millisecond: 0, 10 * time.Millisecond: 1, farRoundTrip: 1} {
		synctest.Test(t, func(t *testing.T) {
			nodes := []*fakeNode{placedNode(1, "follower", roundTrip), placedNode(2, "leader", 0), placedNode(3, "follower", time.Hour)}
			cl, _ := placedClient(t, nodes...)
			if n, err := cl.pool.readyBulkNode(t.Context()); err != nil || n.addr != nodes[want].addr {
				t.Errorf("with a follower at %v, pieces do not go to node %d: %v", roundTrip, want+1, err)
			}
		})
	}
}

func TestNearestNodeIsAwaitedWhileItIsBusy(t *testing.T) {
	for busyFor, want := range map[time.Duration]int{4 * farRoundTrip: 0, time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			nodes := []*fakeNode{placedNode(1, "leader", busyFor), placedNode(2, "follower", farRoundTrip)}
			nodes[0].roundTrip = time.Millisecond
			cl, _ := placedClient(t, nodes...)
			if n, err := cl.pool.readyBulkNode(t.Context()); err != nil || n.addr != nodes[want].addr {
				t.Errorf("with a near node that answers after %v, pieces do not go to node %d: %v", busyFor, want+1, err)
			}
			time.Sleep(busyFor)
		})
	}
}
