package client

import (
	"io"
	"net"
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
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	var forwarding sync.WaitGroup
	defer forwarding.Wait()
	defer l.Close()
	forwarding.Go(func() {
		for to := cutOff; ; to = good {
			near, err := l.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("tcp", to.addr)
			if err != nil {
				near.Close()
				continue
			}
			forwarding.Go(func() { io.Copy(far, near); far.Close() })
			forwarding.Go(func() { io.Copy(near, far); near.Close() })
		}
	})
	c, err := capability.New(capability.NewToken(), []string{good.addr}, []mtls.Pin{mtls.Fingerprint(cluster.ca.Cert)})
	if err == nil {
		c, err = c.AtBalancer([]string{l.Addr().String()})
	}
	testenv.Must(t, err)
	cl, err := New(c, Options{RetryFor: 20 * time.Second})
	testenv.Must(t, err)
	defer cl.Close()
	if reply, err := cl.Jobs().Submit(t.Context(), &pb.SubmitRequest{}); reply.GetJob() != 7 {
		t.Errorf("submit: %v, %v", reply, err)
	}
}
