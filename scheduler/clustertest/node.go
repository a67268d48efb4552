//go:build linux

package clustertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// Node is one node of a cluster; it may be down.
type Node struct {
	Name    string
	Address string // the address that the node advertises to everyone
	Faults  *raftnode.Faults
	Level   uint32            // if not 0, the node poses as an older release with this feature level
	Ahead   time.Duration     // how far the node's clock is ahead of the test's, from its next start on
	Server  *scheduler.Server // nil while it is down

	Opened func(*scheduler.Server) // if set, called at each start before the node runs

	cluster *Cluster
	later   atomic.Int64 // total time skipped by PassTime, in nanoseconds
	direct  string       // the address that the node itself listens on, behind its proxy
	dir     string
	proxy   *proxy
	cancel  context.CancelFunc
	ended   chan error
}

func (c *Cluster) newNode(name string) *Node {
	c.t.Helper()
	address, err := freeport.Find("127.0.0.1")
	c.must(err)
	n := &Node{Name: name, Faults: &raftnode.Faults{}, cluster: c, direct: address, dir: filepath.Join(c.dir, name)}
	proxy, err := newProxy(c.Net, name, n.direct)
	c.must(err)
	n.proxy = proxy
	n.Address = proxy.listener.Addr().String()
	c.must(os.MkdirAll(n.tlsDir(), 0o700))
	pair, err := c.ca.Issue(mtls.Request{Role: mtls.RoleNode, Name: name, Hosts: []string{"127.0.0.1"}, Valid: time.Hour})
	c.must(err)
	c.must(pair.Save(filepath.Join(n.tlsDir(), "node.pem"), filepath.Join(n.tlsDir(), "node-key.pem")))
	c.must(os.WriteFile(filepath.Join(n.tlsDir(), "ca.pem"), c.ca.CertPEM(), 0o600))
	return n
}

func (n *Node) tlsDir() string { return filepath.Join(n.dir, "tls") }

// DataDir is where the node keeps its state.
func (n *Node) DataDir() string { return filepath.Join(n.dir, "data") }

func (n *Node) loadIdentity() *mtls.Node {
	n.cluster.t.Helper()
	id, err := mtls.LoadNode(mtls.Files{
		Cert: filepath.Join(n.tlsDir(), "node.pem"), Key: filepath.Join(n.tlsDir(), "node-key.pem"), CA: filepath.Join(n.tlsDir(), "ca.pem"),
	}, hclog.NewNullLogger())
	n.cluster.must(err)
	return id
}

func (n *Node) serverConfig() scheduler.Config {
	c := scheduler.Default()
	c.DataDir = n.DataDir()
	c.TLSDir = n.tlsDir()
	c.Name = n.Name
	c.Listen = n.direct
	c.Advertise = n.Address
	c.HTTPListen = "127.0.0.1:0"
	c.BootstrapExpect = n.cluster.options.Nodes
	c.Profile = raftnode.WAN.Name
	for _, other := range n.cluster.Nodes {
		if other != n {
			c.Join = append(c.Join, other.Address)
		}
	}
	if n.cluster.options.Change != nil {
		n.cluster.options.Change(&c)
	}
	return c
}

// Start starts a stopped node with the data on its disk. It retries while the node's port is in
// use, since another connection may hold the port for a moment.
func (n *Node) Start() {
	n.cluster.t.Helper()
	var err error
	n.cluster.Wait("the port of "+n.Name+" to be free", func() bool {
		err = n.TryStart()
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	n.cluster.must(err)
}

// TryStart is like Start, but tries only once and returns the error.
func (n *Node) TryStart() error {
	ahead := n.Ahead
	hooks := scheduler.Hooks{
		Dial: n.dialPeer, Faults: n.Faults, Level: n.Level, Wall: func() time.Time { return time.Now().Add(ahead) },
		Now: func() time.Time { return time.Now().Add(time.Duration(n.later.Load())) }, HashEvery: n.cluster.options.HashEvery,
		SweepEvery: n.cluster.options.SweepEvery,
	}
	if change := n.cluster.options.ChangeHooks; change != nil {
		change(n.Name, &hooks)
	}
	server, err := scheduler.Open(n.serverConfig(), n.cluster.nodeLog.Named(n.Name), hooks)
	if err != nil {
		return err
	}
	if n.Opened != nil {
		n.Opened(server)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.Server = server
	n.cancel = cancel
	n.ended = make(chan error, 1)
	ended := n.ended
	go func() { ended <- server.Run(ctx) }() // Stop waits for it
	return nil
}

// dialPeer dials another node directly. It bypasses that node's proxy, which is only for clients
// and workers.
func (n *Node) dialPeer(ctx context.Context, _, address string) (net.Conn, error) {
	to, ok := n.cluster.Net.lookUp(address)
	if !ok {
		return nil, fmt.Errorf("dial %s: no node has this address", address)
	}
	address = to.address
	if route := n.cluster.options.Route; route != nil {
		address = route(n.Name, to.node, address)
	}
	return n.cluster.Net.dial(ctx, n.Name, to.node, address)
}

// PassTime advances the clock by which the node measures how long clients have been disconnected.
func (n *Node) PassTime(d time.Duration) { n.later.Add(int64(d)) }

// Runs reports whether the node is up.
func (n *Node) Runs() bool { return n.Server != nil }

// Leads reports whether the node is the leader.
func (n *Node) Leads() bool { return n.Server != nil && n.Server.Leads() }

func (n *Node) currentTerm() uint64 { return n.Server.Store().Node().Status().Term }

// Stop stops the node as SIGTERM does.
func (n *Node) Stop() {
	n.cluster.t.Helper()
	if n.Server == nil {
		return
	}
	n.cancel()
	err := testenv.Receive(n.cluster.t, n.ended)
	n.Server = nil
	if err != nil {
		n.cluster.t.Errorf("stop node %s: %v", n.Name, err)
	}
}

// Crash takes the node off the network before it stops, so that the others get no notice. It
// reconnects the network afterwards.
func (n *Node) Crash() {
	n.cluster.t.Helper()
	n.cluster.Net.Split([]string{n.Name}, n.otherParties())
	n.proxy.breakAll()
	n.cancel()
	n.cluster.Wait("the Raft of "+n.Name+" to end", func() bool { return n.Server.Store().Node().Status().State == statename.NodeShutdown })
	n.cluster.Net.Join([]string{n.Name}, n.otherParties())
	n.Stop()
}

// otherParties returns the names of the other nodes, and Outside.
func (n *Node) otherParties() []string {
	others := []string{Outside}
	for _, o := range n.cluster.Nodes {
		if o != n {
			others = append(others, o.Name)
		}
	}
	return others
}

// Wipe deletes the data directory of a stopped node.
func (n *Node) Wipe() {
	n.cluster.t.Helper()
	n.cluster.must(os.RemoveAll(n.DataDir()))
}
