package peers

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/network/spread"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
)

const testTimeout = 20 * time.Second

func newNode(t *testing.T, ca *mtls.Authority, name string, hosts ...string) *mtls.Node {
	t.Helper()
	pair, err := ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: append(hosts, "127.0.0.1"), Valid: time.Hour})
	testenv.Must(t, err)
	dir := t.TempDir()
	files := mtls.Files{Cert: filepath.Join(dir, "node.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
	testenv.Must(t, errors.Join(pair.Save(files.Cert, files.Key), mtls.WriteSecret(files.CA, ca.CertPEM())))
	n, err := mtls.LoadNode(files, hclog.NewNullLogger())
	testenv.Must(t, err)
	return n
}

// status is a Membership server whose Status echoes the cluster id in the call's metadata.
type status struct {
	pb.UnimplementedMembershipServer
}

func (status) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.NodeStatus, error) {
	md, _ := metadata.FromIncomingContext(ctx)
	return &pb.NodeStatus{ClusterId: strings.Join(md.Get(reason.MetaClusterID), ",")}, nil
}

// serve serves a node on an address; stop ends it.
func serve(t *testing.T, node *mtls.Node, address string) (at string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	testenv.Must(t, err)
	s := grpc.NewServer(grpc.Creds(credentials.NewTLS(node.ServerConfig())))
	pb.RegisterMembershipServer(s, status{})
	ended := make(chan struct{})
	go func() { defer close(ended); _ = s.Serve(l) }()
	return l.Addr().String(), func() { s.Stop(); <-ended }
}

func TestConnections(t *testing.T) {
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	one, two := newNode(t, ca, "n1"), newNode(t, ca, "n2")
	address, stop := serve(t, two, "127.0.0.1:0")
	cluster := "cluster-a"
	members := []raftnode.Member{{Peer: raftnode.Peer{ID: "id-2", Name: "n2", Address: address}}}
	set := New(Config{Credentials: one.Dialing(), Cluster: func() string { return cluster }, Members: func() []raftnode.Member { return members }})
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	byID, err := set.Conn("id-2")
	testenv.Must(t, err)
	if byAddress, err := set.Conn(address); err != nil || byAddress != byID {
		t.Errorf("another connection by address: %v", err)
	}
	if _, err := set.Conn("nobody"); err == nil {
		t.Error("connected to nobody")
	}
	client := pb.NewMembershipClient(byID)
	for _, want := range []string{"cluster-a", ""} {
		cluster = want
		if r, err := client.Status(ctx, &pb.StatusRequest{}); err != nil || r.ClusterId != want {
			t.Errorf("cluster id: %v, %v; want %q", r, err, want)
		}
	}

	// The peer comes back, and the same connection recovers automatically.
	stop()
	if _, err := client.Status(ctx, &pb.StatusRequest{}); err == nil {
		t.Error("a peer that is down answers")
	}
	_, stop = serve(t, two, address)
	defer stop()
	if _, err := client.Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true)); err != nil {
		t.Errorf("after the peer came back: %v", err)
	}

	// A call that is open when its peer leaves the cluster runs to its end.
	open, err := byID.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, pb.Membership_Status_FullMethodName)
	testenv.Must(t, err)
	members = nil
	set.pruneConnections()
	testenv.Must(t, errors.Join(open.SendMsg(&pb.StatusRequest{}), open.CloseSend(), open.RecvMsg(&pb.NodeStatus{})))

	set.pruneConnections()
	if _, err := client.Status(ctx, &pb.StatusRequest{}); !errors.Is(err, spread.ErrClosedAsUnused) {
		t.Errorf("a call to a former member: %v", err)
	}
	if err := set.Close(); err != nil {
		t.Error(err)
	}
	if _, err := set.Conn(address); err == nil {
		t.Error("a closed set connects")
	}
}

func TestRunPrunes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := New(Config{Members: func() []raftnode.Member { return nil }, Cluster: func() string { return "" }})
		conn, err := spread.New(func() (*grpc.ClientConn, error) {
			return grpc.NewClient("passthrough:///127.0.0.1:1", grpc.WithTransportCredentials(mtls.Dialing(nil)))
		})
		testenv.Must(t, err)
		set.conns[target{address: "127.0.0.1:1"}] = conn
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- set.Run(ctx) }()
		<-time.After(pruneInterval + time.Second) // on synctest's fake clock
		synctest.Wait()
		set.mu.Lock()
		if len(set.conns) != 0 {
			t.Error("a connection to no member was kept")
		}
		set.mu.Unlock()
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// callByName calls a peer that has a host name.
func callByName(t *testing.T) {
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	host := dialtest.NewName()
	address, stop := serve(t, newNode(t, ca, "n2", host), "127.0.0.1:0")
	defer stop()
	set := New(Config{Credentials: newNode(t, ca, "n1").Dialing(), Cluster: func() string { return "" }, Members: func() []raftnode.Member { return nil }})
	defer set.Close()
	conn, err := set.Conn(strings.Replace(address, "127.0.0.1", host, 1))
	testenv.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	if _, err := pb.NewMembershipClient(conn).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true)); err != nil {
		t.Fatal(err)
	}
}

func TestNameServerMayBeSlowerThanADial(t *testing.T) {
	dialtest.UseNameServer(t).Set(dialtest.Answer{IPs: dialtest.Loopback.IPs, Delay: 2200 * time.Millisecond})
	callByName(t)
}

// Go reads HTTPS_PROXY once, so the call is made in a new process.
func TestProxyIsNeverUsed(t *testing.T) {
	if os.Getenv("TEST_WITH_PROXY") != "" {
		dialtest.UseNameServer(t)
		callByName(t)
		return
	}
	proxy := dialtest.StartProxy(t, "")
	child := exec.Command(os.Args[0], "-test.run=^TestProxyIsNeverUsed$")
	child.Env = append(os.Environ(), "TEST_WITH_PROXY=1", "HTTPS_PROXY=http://"+proxy.Address, "NO_PROXY=", "no_proxy=")
	if out, err := child.CombinedOutput(); err != nil || proxy.Tunnels.Load() > 0 {
		t.Errorf("%d tunnels, %v: %s", proxy.Tunnels.Load(), err, out)
	}
}

func TestAnotherNodeAtAMembersAddressIsRefused(t *testing.T) {
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	address, stop := serve(t, newNode(t, ca, "n2"), "127.0.0.1:0")
	defer stop()
	members := []raftnode.Member{
		{Peer: raftnode.Peer{ID: "id-2", Name: "n2", Address: address}},
		{Peer: raftnode.Peer{ID: "id-3", Name: "n3", Address: address}},
	}
	set := New(Config{Credentials: newNode(t, ca, "n1").Dialing(), Cluster: func() string { return "" }, Members: func() []raftnode.Member { return members }})
	defer set.Close()
	ask := func(id string) error {
		conn, err := set.Conn(id)
		if err == nil {
			_, err = pb.NewMembershipClient(conn).Status(t.Context(), &pb.StatusRequest{})
		}
		return err
	}
	if err := ask("id-2"); err != nil {
		t.Error(err)
	}
	if err := ask("id-3"); err == nil || !strings.Contains(err.Error(), "node n2 answers at") {
		t.Errorf("a call for n3: %v", err)
	}
}

// hangingConn is a connection whose Close does not return before released is closed.
type hangingConn struct {
	net.Conn
	isClosing func()
	released  <-chan struct{}
}

func (c hangingConn) Close() error {
	c.isClosing()
	<-c.released
	return c.Conn.Close()
}

func TestSlowCloseHoldsUpNoOtherCall(t *testing.T) {
	ca, err := mtls.NewAuthority("test", time.Hour)
	testenv.Must(t, err)
	address, stop := serve(t, newNode(t, ca, "n2"), "127.0.0.1:0")
	defer stop()
	closing, isClosing := context.WithCancel(t.Context())
	defer isClosing()
	released, release := context.WithCancel(t.Context())
	s := New(Config{
		Credentials: newNode(t, ca, "n1").Dialing(),
		Cluster:     func() string { return "cluster-a" },
		Members:     func() []raftnode.Member { return nil },
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
			if err != nil {
				return nil, err
			}
			return hangingConn{conn, isClosing, released.Done()}, nil
		},
	})
	defer s.Close()
	defer release()
	former, err := s.Conn(address)
	testenv.Must(t, err)
	_, err = pb.NewMembershipClient(former).Status(t.Context(), &pb.StatusRequest{})
	testenv.Must(t, err)

	var pruning sync.WaitGroup
	pruning.Go(s.pruneConnections)
	<-closing.Done()
	if s.mu.TryLock() {
		s.mu.Unlock()
	} else {
		t.Error("the lock that every call needs is held while a connection closes")
	}
	release()
	pruning.Wait()
}
