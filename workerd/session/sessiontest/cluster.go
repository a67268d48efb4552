// Package sessiontest provides fake nodes for testing a worker's session. They speak real gRPC over
// TLS on loopback and respond as the test directs. They can die, hang and come back at the same
// address. They make none of a leader's scheduling decisions.
package sessiontest

import (
	"cmp"
	"crypto/tls"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// Stream is the node's end of a session.
type Stream = grpc.BidiStreamingServer[pb.WorkerMessage, pb.NodeMessage]

// LogStream is the node's end of a log stream.
type LogStream = grpc.BidiStreamingServer[pb.LogUp, pb.LogDown]

// Cluster is a certificate authority and the nodes that it certifies.
type Cluster struct {
	hosts []string
	Nodes []*Node
	ca    *mtls.Authority
	token capability.Token
}

// Start runs n nodes until the test ends. Their certificate also has these host names.
func Start(t testing.TB, n int, hosts ...string) *Cluster {
	t.Helper()
	return startOn(t, nil, n, hosts)
}

// StartInMemory is like Start, but uses an in-memory network, for tests with a fake clock. Its
// nodes cannot restart at the same address.
func StartInMemory(t testing.TB, network *dialtest.Memory, n int) *Cluster {
	t.Helper()
	return startOn(t, network, n, nil)
}

func startOn(t testing.TB, memory *dialtest.Memory, n int, hosts []string) *Cluster {
	t.Helper()
	ca, err := mtls.NewAuthority("test cluster", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{hosts: hosts, ca: ca, token: capability.NewToken()}
	for range n {
		node := &Node{tls: c.tlsConfig(t), memory: memory}
		node.Start(t)
		t.Cleanup(node.Kill)
		c.Nodes = append(c.Nodes, node)
	}
	return c
}

func (c *Cluster) tlsConfig(t testing.TB) *tls.Config {
	t.Helper()
	pair, err := c.ca.Issue(mtls.Request{
		Role:  mtls.RoleNode,
		Name:  "node",
		Hosts: append([]string{"127.0.0.1"}, c.hosts...),
		Valid: time.Hour,
	})
	if err != nil {
		t.Fatal(err)
	}
	cert, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{cert}, NextProtos: []string{mtls.ProtoGRPC}}
}

// Capability returns a capability for the given nodes, or for all if none are given.
func (c *Cluster) Capability(t testing.TB, nodes ...*Node) capability.Capability {
	t.Helper()
	if len(nodes) == 0 {
		nodes = c.Nodes
	}
	capa, err := capability.New(c.token, nodeAddresses(nodes), []mtls.Pin{mtls.Fingerprint(c.ca.Cert)})
	if err != nil {
		t.Fatal(err)
	}
	return capa
}

// Save writes the capability of all nodes to a file in dir.
func (c *Cluster) Save(t testing.TB, dir string) string {
	t.Helper()
	path := filepath.Join(dir, "worker.cap")
	if err := c.Capability(t).Save(path); err != nil {
		t.Fatal(err)
	}
	return path
}

// Addresses returns the addresses of all nodes.
func (c *Cluster) Addresses() []string { return nodeAddresses(c.Nodes) }

func nodeAddresses(nodes []*Node) (all []string) {
	for _, n := range nodes {
		all = append(all, n.Addr)
	}
	return all
}

// Node is a fake node. Its handlers may be changed at any time; a change applies to later streams.
type Node struct {
	pb.UnimplementedWorkerServiceServer
	Addr     string
	tls      *tls.Config
	firewall firewall
	memory   *dialtest.Memory // nil: the node listens on loopback

	mu      sync.Mutex
	session func(Stream) error
	logs    func(LogStream) error
	server  *grpc.Server
	lis     *firewallListener
	done    chan struct{}
}

// OnSession sets what the node does with a session.
func (n *Node) OnSession(f func(Stream) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.session = f
}

// OnShipLogs sets what the node does with a log stream.
func (n *Node) OnShipLogs(f func(LogStream) error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.logs = f
}

// Session implements the service.
func (n *Node) Session(s Stream) error {
	n.mu.Lock()
	f := n.session
	n.mu.Unlock()
	if f == nil {
		return n.UnimplementedWorkerServiceServer.Session(s)
	}
	return f(s)
}

// ShipLogs implements the service.
func (n *Node) ShipLogs(s LogStream) error {
	n.mu.Lock()
	f := n.logs
	n.mu.Unlock()
	if f == nil {
		return n.UnimplementedWorkerServiceServer.ShipLogs(s)
	}
	return f(s)
}

// Start runs the node. A node that has run before gets the same address again.
func (n *Node) Start(t testing.TB) {
	t.Helper()
	lis, err := n.listen()
	if err != nil {
		t.Fatal(err)
	}
	n.Addr = lis.Addr().String()
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(n.tls)))
	pb.RegisterWorkerServiceServer(server, n)
	done := make(chan struct{})
	behind := &firewallListener{Listener: lis, firewall: &n.firewall}
	go func() {
		defer close(done)
		_ = server.Serve(behind) // Serve returns when Kill is called
	}()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.server = server
	n.lis = behind
	n.done = done
}

func (n *Node) listen() (net.Listener, error) {
	if n.memory != nil {
		return n.memory.Listen(), nil
	}
	return net.Listen("tcp", cmp.Or(n.Addr, "127.0.0.1:0"))
}

// Kill ends the node at once: its connections break and new ones are refused.
func (n *Node) Kill() {
	n.mu.Lock()
	server := n.server
	lis := n.lis
	done := n.done
	n.server = nil
	n.mu.Unlock()
	if server == nil {
		return
	}
	n.firewall.setBlocked(false)
	_ = lis.Close() // Close the listener first, so that no new connection arrives while the old ones are closed.
	lis.closeConns()
	server.Stop()
	<-done
}

// Conns returns how many connections the node has accepted since it started, and how many are open.
func (n *Node) Conns() (accepted, open int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lis.countConns()
}

// Cut blocks traffic in both directions until Heal, like a firewall that drops packets.
func (n *Node) Cut() { n.firewall.setBlocked(true) }

// Heal ends a Cut and delivers the traffic that was held back.
func (n *Node) Heal() { n.firewall.setBlocked(false) }

// ForgetConns drops the traffic of the present connections and lets new ones pass, like a NAT gateway that
// has restarted.
func (n *Node) ForgetConns() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lis.forgetConns()
}
