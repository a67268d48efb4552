package client

import (
	"crypto/x509"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// A node that is cut off from the cluster keeps its client connections. So the client must dial the
// load balancer again to reach another node.
func TestBalancerIsDialledAgainWhenItsNodeCannotAnswer(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	cutOff := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) {
		return nil, status.Error(codes.Unavailable, "no leader")
	}}
	good := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return &pb.SubmitReply{Job: 7}, nil }}
	cluster := newCluster(t, cutOff, good)
	c := startBalancer(t, cluster.ca.Cert, cutOff.addr, good.addr)
	cl, err := New(c, Options{RetryFor: 20 * time.Second})
	testenv.Must(t, err)
	defer cl.Close()
	if reply, err := cl.Jobs().Submit(t.Context(), &pb.SubmitRequest{}); reply.GetJob() != 7 {
		t.Errorf("submit: %v, %v", reply, err)
	}
}

// A frozen node's kernel still accepts the balancer's connection. The client must not wait for that
// connection until its handshake times out.
func TestBalancerIsDialledAgainWhenItsNodeIsFrozen(t *testing.T) {
	t.Parallel()
	frozen, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	good := &fakeNode{submit: func(*pb.SubmitRequest) (*pb.SubmitReply, error) { return &pb.SubmitReply{Job: 7}, nil }}
	cluster := newCluster(t, good)
	c := startBalancer(t, cluster.ca.Cert, frozen.Addr().String(), good.addr)
	defer frozen.Close()
	cl, err := New(c, Options{RetryFor: handshakeTimeout - time.Second})
	testenv.Must(t, err)
	defer cl.Close()
	if reply, err := cl.Jobs().Submit(t.Context(), &pb.SubmitRequest{}); reply.GetJob() != 7 {
		t.Errorf("submit: %v, %v", reply, err)
	}
}

// The client has asked only one node, so it cannot know that the others are down.
func TestElectionBehindABalancerIsNotALostMajority(t *testing.T) {
	t.Parallel()
	var members []*pb.Member
	for _, name := range []string{"n1", "n2", "n3"} {
		members = append(members, &pb.Member{NodeId: name, Name: name, Suffrage: "voter"})
	}
	report := NodeReport{Status: &pb.NodeStatus{NodeId: "n1", State: "candidate", Members: members}, isBalancer: true}
	if text := (&UnavailableError{Nodes: []NodeReport{report}}).suggestRemedy(); strings.Contains(text, "missing") {
		t.Error(text)
	}
}

// startBalancer forwards the first connection to one address, and all others to another. It returns
// a capability that names the balancer.
func startBalancer(t *testing.T, ca *x509.Certificate, first, later string) capability.Capability {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var forwarding sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		forwarding.Wait()
	})
	forwarding.Go(func() {
		for to := first; ; to = later {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to)
			if err != nil {
				near.Close()
				continue
			}
			forwarding.Go(func() { io.Copy(far, near); far.Close() })
			forwarding.Go(func() { io.Copy(near, far); near.Close() })
		}
	})
	c, err := capability.New(capability.NewToken(), []string{later}, []mtls.Pin{mtls.Fingerprint(ca)})
	testenv.Must(t, err)
	c, err = c.AtBalancer([]string{l.Addr().String()})
	testenv.Must(t, err)
	return c
}
