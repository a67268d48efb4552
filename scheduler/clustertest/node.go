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

	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

// Node is one node of a cluster; it may be down.
type Node struct {
	Name    string
	Address string // that it advertises, for everyone
	Faults  *raftnode.Faults
	Level   uint32            // the feature level of an older build that it passes for; 0: its own
	Ahead   time.Duration     // of the test's is its machine's clock, from its next start on
	Server  *scheduler.Server // nil while it is down

	Opened func(*scheduler.Server) // called at a start, before the node runs; nil: nothing

	cluster *Cluster
	later   atomic.Int64 // see PassTime
	direct  string       // where it listens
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
	n.proxy, n.Address = proxy, proxy.listener.Addr().String()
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
	c.DataDir, c.TLSDir, c.Name = n.DataDir(), n.tlsDir(), n.Name
	c.Listen, c.Advertise, c.HTTPListen = n.direct, n.Address, "127.0.0.1:0"
	c.BootstrapExpect, c.Profile = n.cluster.options.Nodes, "local"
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

// Start starts a node that is down, with what is on its disk. Its port may be taken
// for a moment, by somebody's connection.
func (n *Node) Start() {
	n.cluster.t.Helper()
	var err error
	n.cluster.Wait("the port of "+n.Name+" to be free", func() bool {
		err = n.TryStart()
		return !errors.Is(err, syscall.EADDRINUSE)
	})
	n.cluster.must(err)
}

// TryStart is Start for a node that may not be able to.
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
	server, err := scheduler.Open(n.serverConfig(), n.cluster.log.Named(n.Name), hooks)
	if err != nil {
		return err
	}
	if n.Opened != nil {
		n.Opened(server)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n.Server, n.cancel, n.ended = server, cancel, make(chan error, 1)
	ended := n.ended
	go func() { ended <- server.Run(ctx) }() // Stop waits for it
	return nil
}

// dialPeer reaches the other nodes past their proxies, which are for outsiders.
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

// PassTime makes every client that is away from the node now be away for so much longer.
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
	err := <-n.ended
	n.Server = nil
	if err != nil {
		n.cluster.t.Errorf("stop node %s: %v", n.Name, err)
	}
}

// Crash takes the node off the network before it stops, so that it can tell
// nobody; the network is whole again afterwards.
func (n *Node) Crash() {
	n.cluster.t.Helper()
	n.cluster.Net.Split([]string{n.Name}, n.otherParties())
	n.proxy.breakAll()
	n.cancel()
	n.cluster.Wait("the Raft of "+n.Name+" to end", func() bool { return n.Server.Store().Node().Status().State == "shutdown" })
	n.cluster.Net.Join([]string{n.Name}, n.otherParties())
	n.Stop()
}

// otherParties are all that the network connects the node with.
func (n *Node) otherParties() []string {
	others := []string{Outside}
	for _, o := range n.cluster.Nodes {
		if o != n {
			others = append(others, o.Name)
		}
	}
	return others
}

// Wipe removes all that a node that is down has stored.
func (n *Node) Wipe() {
	n.cluster.t.Helper()
	n.cluster.must(os.RemoveAll(n.DataDir()))
}
