package auth

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

const testTimeout = 20 * time.Second

// testState is a state that one test changes directly.
type testState struct {
	mu sync.RWMutex
	s  *fsm.State
}

func (t *testState) View(f func(*fsm.State)) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	f(t.s)
}

func (t *testState) apply(tb testing.TB, c *pb.Command) fsm.Result {
	tb.Helper()
	t.mu.Lock()
	defer t.mu.Unlock()
	c.IssuedAtMs = t.s.Now() + 1
	r := t.s.Apply(c)
	if r.Refusal != nil {
		tb.Fatalf("apply %v: %v", c, r.Refusal)
	}
	return r
}

// grant makes a capability and returns its token and id.
func (t *testState) grant(tb testing.TB, c *pb.Capability) (capability.Token, string) {
	tb.Helper()
	token := capability.NewToken()
	return token, t.grantToken(tb, token, c)
}

func (t *testState) grantToken(tb testing.TB, token capability.Token, c *pb.Capability) (id string) {
	tb.Helper()
	hash := sha256.Sum256([]byte(token.Reveal()))
	r := t.apply(tb, &pb.Command{
		MinLevel: fsm.BackupCapabilityLevel,
		Op:       &pb.Command_CreateCapability{CreateCapability: &pb.CreateCapability{Capability: c, TokenSha256: hash[:]}},
	})
	return r.ID
}

func (t *testState) revoke(tb testing.TB, id string) {
	tb.Helper()
	t.apply(tb, &pb.Command{Op: &pb.Command_RevokeCapability{RevokeCapability: &pb.RevokeCapability{Id: id}}})
}

// fixture is a node that serves every service, all unimplemented, behind a
// guard.
type fixture struct {
	state *testState
	guard *Guard
	addr  string
	ca    *mtls.Authority
	node  *mtls.Node
	audit *logBuffer
	leads bool
	empty bool
	sent  chan context.Context // the context of each stream that a handler got

	catchUp func() error
}

// logBuffer collects log output for tests to read.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

func (l *logBuffer) last() string {
	all := strings.Split(strings.TrimSpace(l.String()), "\n")
	return all[len(all)-1]
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	f := &fixture{state: &testState{s: fsm.New()}, audit: &logBuffer{}, leads: true, empty: true, sent: make(chan context.Context, 1)}
	f.state.apply(t, &pb.Command{Op: &pb.Command_CreatePool{CreatePool: &pb.CreatePool{Name: "p"}}})
	f.state.apply(t, &pb.Command{Op: &pb.Command_AddClient{AddClient: &pb.AddClient{Name: "ci", Rate: 1}}})
	f.catchUp = func() error { return nil }
	f.guard = New(Config{
		State: f.state, Leads: func() bool { return f.leads }, Cluster: func() string { return "cluster-a" }, Name: "n1",
		CatchUp: func(context.Context) error { return f.catchUp() },
		Empty:   func() bool { return f.empty },
		Why:     func() string { return "it waits for n2" },
		Logger:  hclog.New(&hclog.LoggerOptions{Name: "weir", Output: f.audit, Level: hclog.Info}),
	})
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	f.ca = ca
	f.node = f.certificate(t, ca, "n1")
	f.serve(t)
	return f
}

func (f *fixture) certificate(t *testing.T, ca *mtls.Authority, name string) *mtls.Node {
	t.Helper()
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	testenv.Must(t, err)
	dir := t.TempDir()
	files := mtls.Files{Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
	testenv.Must(t, pair.Save(files.Cert, files.Key))
	testenv.Must(t, mtls.WriteSecret(files.CA, ca.CertPEM()))
	node, err := mtls.LoadNode(files, hclog.NewNullLogger())
	testenv.Must(t, err)
	return node
}

func (f *fixture) serve(t *testing.T) {
	t.Helper()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	f.addr = tcp.Addr().String()
	mux := raftnode.NewMux(tcp, f.node.ServerConfig(), hclog.NewNullLogger(), nil)
	ctx, stop := context.WithCancel(context.Background())
	server := grpc.NewServer(grpc.Creds(raftnode.ServerCredentials()),
		grpc.ChainUnaryInterceptor(f.guard.Unary, f.guard.Audit), grpc.ChainStreamInterceptor(f.guard.Stream, f.guard.AuditStream))
	pb.RegisterJobServiceServer(server, &blockingJobService{sent: f.sent})
	pb.RegisterAdminServiceServer(server, pb.UnimplementedAdminServiceServer{})
	pb.RegisterWorkerServiceServer(server, pb.UnimplementedWorkerServiceServer{})
	pb.RegisterConsoleServiceServer(server, pb.UnimplementedConsoleServiceServer{})
	pb.RegisterMembershipServer(server, pb.UnimplementedMembershipServer{})
	pb.RegisterNodeServiceServer(server, pb.UnimplementedNodeServiceServer{})
	pb.RegisterBackupServiceServer(server, pb.UnimplementedBackupServiceServer{})
	pb.RegisterFileServiceServer(server, pb.UnimplementedFileServiceServer{})
	var parts sync.WaitGroup
	parts.Go(func() { _ = mux.Run(ctx) })
	parts.Go(func() { _ = server.Serve(mux.GRPC()) })
	t.Cleanup(func() { server.Stop(); stop(); parts.Wait(); f.guard.Wait() })
}

// blockingJobService is a service whose SubmitStream waits for the client forever.
type blockingJobService struct {
	pb.UnimplementedJobServiceServer
	sent chan context.Context
}

func (j *blockingJobService) SubmitStream(s pb.JobService_SubmitStreamServer) error {
	if first, err := s.Recv(); err != nil || first.Pool != "wait" {
		return j.UnimplementedJobServiceServer.SubmitStream(s)
	}
	j.sent <- s.Context()
	_, err := s.Recv()
	return err
}

// conn dials with a node's certificate, or with none.
func (f *fixture) conn(t *testing.T, node *mtls.Node, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	var creds credentials.TransportCredentials
	if node != nil {
		creds = node.Dialing()
	} else {
		creds = mtls.DialingPinned([]mtls.Pin{mtls.Fingerprint(f.ca.Cert)})
	}
	c, err := grpc.NewClient("passthrough:///"+f.addr, append(options, grpc.WithTransportCredentials(creds))...)
	testenv.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func contextWithToken(t *testing.T, token capability.Token, more ...string) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	pairs := more
	if !token.IsZero() {
		pairs = append(pairs, reason.MetaAuthorization, "Bearer "+token.Reveal())
	}
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

func hexHash(token capability.Token) string {
	sum := sha256.Sum256([]byte(token.Reveal()))
	return hex.EncodeToString(sum[:])
}
