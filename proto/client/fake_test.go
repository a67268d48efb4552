package client

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// fakeNode is a node whose answers are supplied by the test.
type fakeNode struct {
	pb.UnimplementedJobServiceServer
	pb.UnimplementedMembershipServer

	addr    string
	server  *grpc.Server
	submit  func(*pb.SubmitRequest) (*pb.SubmitReply, error)
	watch   func(*pb.WatchRequest, pb.JobService_WatchServer) error
	readLog func(*pb.ReadLogRequest, pb.JobService_ReadLogServer) error
	report  func(context.Context) error
	status  func() (*pb.NodeStatus, error)
	create  func() error
	members func() []*pb.Member
	workers []*pb.Worker
	files   pb.FileServiceServer // may be nil

	roundTrip time.Duration // simulated latency, used by placedClient
}

func (n *fakeNode) Submit(_ context.Context, r *pb.SubmitRequest) (*pb.SubmitReply, error) {
	return n.submit(r)
}

func (n *fakeNode) Watch(r *pb.WatchRequest, s pb.JobService_WatchServer) error {
	return n.watch(r, s)
}

func (n *fakeNode) ReadLog(r *pb.ReadLogRequest, s pb.JobService_ReadLogServer) error {
	return n.readLog(r, s)
}

func (n *fakeNode) ReportPool(ctx context.Context, _ *pb.ReportPoolRequest) (*pb.PoolReport, error) {
	return &pb.PoolReport{}, n.report(ctx)
}

// Status answers as a leader by default. Every test needs that: the client calls Status when a
// stream is silent, and on a busy machine any stream may be silent.
func (n *fakeNode) Status(context.Context, *pb.StatusRequest) (*pb.NodeStatus, error) {
	if n.status == nil {
		return &pb.NodeStatus{State: "leader"}, nil
	}
	return n.status()
}

func (n *fakeNode) ListMembers(context.Context, *pb.ListMembersRequest) (*pb.ListMembersReply, error) {
	if n.members == nil {
		return &pb.ListMembersReply{}, nil
	}
	return &pb.ListMembersReply{Members: n.members()}, nil
}

// fakeAdmin counts the calls of a method that must not be repeated.
type fakeAdmin struct {
	pb.UnimplementedAdminServiceServer
	node *fakeNode
}

func (a fakeAdmin) CreatePool(context.Context, *pb.CreatePoolRequest) (*pb.CreatePoolReply, error) {
	return &pb.CreatePoolReply{}, a.node.create()
}

func (a fakeAdmin) ListWorkers(context.Context, *pb.ListWorkersRequest) (*pb.ListWorkersReply, error) {
	return &pb.ListWorkersReply{Workers: a.node.workers}, nil
}

// cluster is a set of fake nodes whose certificates come from one CA.
type cluster struct {
	ca    *mtls.Authority
	host  string // a name that all nodes have
	nodes []*fakeNode
	creds credentials.TransportCredentials

	memory *dialtest.Memory // nil: the nodes listen on loopback
}

func newCluster(t *testing.T, nodes ...*fakeNode) *cluster {
	t.Helper()
	return newClusterOn(t, nil, nodes)
}

// newMemoryCluster is newCluster for a test on a fake clock.
func newMemoryCluster(t *testing.T, nodes ...*fakeNode) *cluster {
	t.Helper()
	return newClusterOn(t, new(dialtest.Memory), nodes)
}

func newClusterOn(t *testing.T, memory *dialtest.Memory, nodes []*fakeNode) *cluster {
	t.Helper()
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	c := &cluster{ca: ca, host: dialtest.NewName(), nodes: nodes, memory: memory, creds: mtls.DialingPinned([]mtls.Pin{mtls.Fingerprint(ca.Cert)})}
	for _, n := range nodes {
		c.serve(t, n)
	}
	return c
}

func (c *cluster) listen(t *testing.T) net.Listener {
	t.Helper()
	if c.memory != nil {
		return c.memory.Listen()
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	return l
}

func (c *cluster) serve(t *testing.T, n *fakeNode) {
	t.Helper()
	l := c.listen(t)
	n.addr = l.Addr().String()
	n.server = grpc.NewServer(grpc.Creds(credentials.NewTLS(c.serverConfig(t))))
	pb.RegisterJobServiceServer(n.server, n)
	pb.RegisterMembershipServer(n.server, n)
	pb.RegisterAdminServiceServer(n.server, fakeAdmin{node: n})
	if n.files != nil {
		pb.RegisterFileServiceServer(n.server, n.files)
	}
	done := make(chan error, 1)
	go func() { done <- n.server.Serve(l) }()
	t.Cleanup(func() { n.server.Stop(); testenv.Receive(t, done) })
}

func (c *cluster) serverConfig(t *testing.T) *tls.Config {
	t.Helper()
	pair, err := c.ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: "n", Hosts: []string{"127.0.0.1", c.host}, Valid: time.Hour})
	testenv.Must(t, err)
	dir := t.TempDir()
	files := mtls.Files{Cert: filepath.Join(dir, "c.pem"), Key: filepath.Join(dir, "k.pem"), CA: filepath.Join(dir, "ca.pem")}
	testenv.Must(t, pair.Save(files.Cert, files.Key))
	testenv.Must(t, c.ca.Save(files.CA, filepath.Join(dir, "ca-key.pem")))
	node, err := mtls.LoadNode(files, nil)
	testenv.Must(t, err)
	return node.ServerConfig()
}

func (c *cluster) client(t *testing.T, o Options) *Client {
	t.Helper()
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.addr)
	}
	cl, err := NewWithCredentials(addrs, c.creds, o)
	testenv.Must(t, err)
	t.Cleanup(func() { cl.Close() })
	if c.memory != nil {
		cl.pool.dialer.Connect = c.memory.Dial
	}
	// Try the nodes in order, because tests rely on which node is first.
	cl.pool.current, cl.pool.headStart = 0, dialTimeout
	return cl
}

// refusalStatus returns a gRPC error with a reason attached, as real nodes do.
func refusalStatus(code codes.Code, why string) error {
	s, err := status.New(code, "refused: "+why).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
	if err != nil {
		panic(err)
	}
	return s.Err()
}

var noLeader = refusalStatus(codes.Unavailable, reason.NoLeader)
