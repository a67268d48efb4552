package client

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// forgettableConn drops all writes once isForgotten returns true, like a connection through a
// firewall that has restarted.
type forgettableConn struct {
	net.Conn
	isForgotten func() bool
}

func (c forgettableConn) Write(p []byte) (int, error) {
	if c.isForgotten() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// A call soon finds the one node that works, however the others fail.
func TestHistoriesOfSilentAddresses(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.Shrink(t, 100, 8)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { playSilentAddresses(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func playSilentAddresses(t *testing.T, random *rand.Rand) {
	var nodes []*fakeNode
	var addrs, faults []string
	var submits atomic.Int32
	for range 6 {
		nodes = append(nodes, &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
			submits.Add(1)
			return &pb.SubmitReply{}, nil
		}})
	}
	c := newMemoryCluster(t, nodes...)
	for _, n := range nodes {
		addrs, faults = append(addrs, n.addr), append(faults, []string{"refuses", "drops", "hangs"}[random.IntN(3)])
	}
	faults[random.IntN(len(faults))] = "works"
	listed, hasOpenConns := 1+random.IntN(len(addrs)), random.IntN(2) == 0
	t.Logf("nodes %q, of which the capability lists %d; forgotten connections: %v", faults, listed, hasOpenConns)

	cl := c.clientAt(t, Options{Remembered: addrs[listed:]}, addrs[:listed]...)
	var hasBegun atomic.Bool
	cl.pool.dialer.Connect = func(ctx context.Context, addr string) (net.Conn, error) {
		fault, isOld := faults[slices.Index(addrs, addr)], !hasBegun.Load()
		switch {
		case !isOld && fault == "refuses":
			return nil, syscall.ECONNREFUSED
		case !isOld && fault == "drops":
			return nil, retry.Sleep(ctx, time.Hour)
		}
		conn, err := c.memory.Dial(ctx, addr)
		return forgettableConn{conn, func() bool { return hasBegun.Load() && (isOld || fault == "hangs") }}, err
	}
	within := 2 * time.Second
	if hasOpenConns {
		for _, n := range slices.Concat(cl.pool.nodes, cl.pool.members.memberNodes()) {
			testenv.Must(t, n.awaitConnection(t.Context()))
		}
		synctest.Wait()
		within = initialAnswerTimeout + 3*time.Second // only a call can show that the first connection is dead
	}
	hasBegun.Store(true)
	begun := time.Now()
	answeredBy(t, cl)
	if took := time.Since(begun); took > within || submits.Load() != 1 {
		t.Errorf("the call took %v and arrived %d times, want once within %v", took, submits.Load(), within)
	}
}

// After an election all nodes have failed. The near node, which stays cut off, must not get every further try.
func TestFailedNodesAreTriedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(time.Second)
		near, far := placedNode(1, "follower", 0), placedNode(2, "leader", farRoundTrip)
		near.submit = func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return nil, noLeader }
		far.submit = func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
			if time.Now().Before(elected) {
				return nil, noLeader
			}
			return &pb.SubmitReply{Job: 2}, nil
		}
		cl, _ := placedClient(t, near, placedNode(3, "follower", time.Hour), far)
		checkCallGoesTo(t, cl.RetryFor(10*time.Second), 2)
		time.Sleep(time.Second) // let the search for a nearer node finish
	})
}
