package client

import (
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/connectivity"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// nodeAnsweringWithJob returns a node that answers every submit with the given job id.
func nodeAnsweringWithJob(job uint64) *fakeNode {
	return &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return &pb.SubmitReply{Job: job}, nil }}
}

// clientAt returns a client whose capability lists addrs.
func (c *cluster) clientAt(t *testing.T, o Options, addrs ...string) *Client {
	t.Helper()
	with, err := capability.New(capability.NewToken(), addrs, []mtls.Pin{mtls.Fingerprint(c.ca.Cert)})
	testenv.Must(t, err)
	o.RetryFor = time.Minute
	cl, err := New(with, o)
	testenv.Must(t, err)
	t.Cleanup(func() { cl.Close() })
	return cl
}

func answeredBy(t *testing.T, cl *Client) uint64 {
	t.Helper()
	reply, err := cl.Jobs().Submit(t.Context(), &pb.SubmitRequest{})
	testenv.Must(t, err)
	return reply.Job
}

func TestIdleClientLearnsOfANewMember(t *testing.T) {
	t.Parallel()
	old, added := nodeAnsweringWithJob(1), nodeAnsweringWithJob(2)
	c := newCluster(t, added)
	var asked atomic.Int32
	old.members = func() []*pb.Member {
		if asked.Add(1) < 3 {
			return nil
		}
		return []*pb.Member{{Address: old.addr}, {Address: added.addr}}
	}
	c.serve(t, old)
	learned := make(chan []string, 1)
	cl := c.clientAt(t, Options{Remember: func(addrs []string) { learned <- addrs }}, old.addr)
	cl.pool.members.every = 10 * time.Millisecond
	answeredBy(t, cl)
	select {
	case addrs := <-learned:
		if !slices.Equal(addrs, []string{added.addr}) {
			t.Errorf("the client remembers %v", addrs)
		}
	case <-time.After(time.Minute):
		t.Fatal("the client learned nothing")
	}
	if answeredBy(t, cl) != 1 {
		t.Error("the client left the capability's node")
	}
	old.server.Stop()
	if answeredBy(t, cl) != 2 {
		t.Error("the new member did not answer")
	}
}

// Addresses that never answer, like those of machines that are switched off, cost a second each.
// The client must still have time to try the other members.
func TestSilentAddressesLeaveTimeForMembers(t *testing.T) {
	t.Parallel()
	var silent []string
	for range capability.MaxAddresses {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testenv.Must(t, err)
		defer l.Close()
		silent = append(silent, l.Addr().String())
	}
	c := newCluster(t, nodeAnsweringWithJob(1))
	cl := c.clientAt(t, Options{Remembered: []string{c.nodes[0].addr}}, silent...)
	if answeredBy(t, cl.RetryFor(15*time.Second)) != 1 {
		t.Error("the member did not answer")
	}
}

func TestRememberedMembers(t *testing.T) {
	t.Parallel()
	cutOff := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return nil, noLeader }}
	c, other := newCluster(t, cutOff, nodeAnsweringWithJob(1)), newCluster(t, nodeAnsweringWithJob(2), nodeAnsweringWithJob(3))
	named := other.nodes[0].addr // the address now belongs to another cluster
	if answeredBy(t, c.clientAt(t, Options{Remembered: []string{cutOff.addr, c.nodes[1].addr}}, named)) != 1 {
		t.Error("the member with a leader did not answer")
	}
	for name, o := range map[string]Options{
		"fixed addresses": {Remembered: []string{c.nodes[1].addr}, FixedAddresses: true},
		"another CA":      {Remembered: []string{other.nodes[1].addr}},
	} {
		_, err := c.clientAt(t, o, named).RetryFor(300*time.Millisecond).Jobs().Submit(t.Context(), &pb.SubmitRequest{})
		if err == nil || !strings.Contains(err.Error(), named) || strings.Contains(err.Error(), o.Remembered[0]) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A node that was removed from the cluster still answers, but never knows a leader again.
func TestRemovedNodeDoesNotHideMembers(t *testing.T) {
	t.Parallel()
	var refusals atomic.Int32
	removed := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
		refusals.Add(1)
		return nil, noLeader
	}}
	c := newCluster(t, nodeAnsweringWithJob(1))
	removed.members = func() []*pb.Member { return []*pb.Member{{Address: removed.addr}} }
	c.serve(t, removed)
	cl := c.clientAt(t, Options{Remembered: []string{c.nodes[0].addr}}, removed.addr)
	const calls = 20
	for range calls {
		if answeredBy(t, cl.RetryFor(15*time.Second)) != 1 {
			t.Fatal("the member did not answer")
		}
	}
	// A real node takes seconds to refuse. Two refusals are needed, and a busy machine may add some.
	if refused := refusals.Load(); refused >= calls/2 {
		t.Errorf("the removed node got %d of %d calls", refused, calls)
	}
}

// A removed node that stops takes no new calls, so its connection is idle while its last calls go on.
func TestFormerMemberKeepsItsOpenCalls(t *testing.T) {
	t.Parallel()
	begun, answer := make(chan struct{}), make(chan struct{})
	former := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
		close(begun)
		<-answer
		return &pb.SubmitReply{Job: 7}, nil
	}}
	c := newCluster(t, nodeAnsweringWithJob(1), former)
	m := c.clientAt(t, Options{Remembered: []string{former.addr}}, c.nodes[0].addr).pool.members
	n := m.memberNodes()[0]
	submit := func() error {
		_, err := pb.NewJobServiceClient(n.conn).Submit(m.pool.outgoingContext(t.Context()), &pb.SubmitRequest{})
		return err
	}
	isKept := func() bool {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.closeFormer()
		return m.dialed[former.addr] != nil
	}
	submitted := make(chan error, 1)
	go func() { submitted <- submit() }()
	testenv.Receive(t, begun)

	var stopping sync.WaitGroup
	defer stopping.Wait()
	stopping.Go(former.server.GracefulStop)
	n.conn.WaitForStateChange(t.Context(), connectivity.Ready)
	m.replaceMembers([]*pb.Member{{Address: c.nodes[0].addr, Leader: true}})
	if !isKept() {
		t.Error("the connection was closed during a call")
	}
	close(answer)
	testenv.Must(t, testenv.Receive(t, submitted))

	if isKept() {
		t.Error("the unused connection was kept")
	}
	if err := submit(); !changedNothing(err) || !canTryOtherNode(err) {
		t.Errorf("a call that had already chosen the node is not sent again: %v", err)
	}
}
