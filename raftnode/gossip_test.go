package raftnode

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/gossipkey"
)

func TestGossipKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gossip.key")
	must(t, gossipkey.Create(path))
	if err := gossipkey.Create(path); err == nil {
		t.Fatal("a key was overwritten")
	}
	key, err := ReadGossipKey(path)
	must(t, err)
	if len(key) != 32 {
		t.Fatal(len(key))
	}
	must(t, os.Chmod(path, 0o644))
	if _, err := ReadGossipKey(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Fatal(err)
	}
	must(t, os.WriteFile(path, []byte("short"), 0o600))
	must(t, os.Chmod(path, 0o600))
	if _, err := ReadGossipKey(path); err == nil || !strings.Contains(err.Error(), "32 bytes") {
		t.Fatal(err)
	}
}

func freePort(t *testing.T) string {
	addr, err := freeport.Find("127.0.0.1")
	must(t, err)
	return addr
}

// With gossip, a node needs only one join address, and none once it is a member.
func TestGossipNeedsOneAddress(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, gossipkey.Create(key))
	_, port, _ := net.SplitHostPort(freePort(t))
	var seed []string
	c := newTestCluster(t, 3, func(c *Config) {
		host, _, _ := net.SplitHostPort(c.Advertise)
		c.GossipKeyFile, c.GossipListen, c.Join = key, net.JoinHostPort(host, port), seed
	})
	for i, n := range c.nodes { // give each node its own IP address, because gossip uses the same port on all nodes
		n.addr = strings.Replace(n.addr, "127.0.0.1", fmt.Sprintf("127.0.0.%d", i+2), 1)
	}
	seed = []string{c.nodes[0].addr}
	c.startAll()
	c.voters("n1", "n2", "n3")
	for _, n := range c.nodes {
		must(t, n.shutdown())
	}
	seed = nil
	c.startAll()
	follower := c.followers(c.leader())[0]
	eventually(t, "gossip to know all", func() error {
		for _, m := range follower.node.Members() {
			if m.Health != Healthy {
				return fmt.Errorf("%+v", m)
			}
		}
		return nil
	})
}

// A node that knows only a gossip address joins the cluster, and a follower notices a stopped node.
func TestGossipFindsTheCluster(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, gossipkey.Create(key))
	listen := map[string]string{"n1": freePort(t), "n2": freePort(t)}
	c := newTestCluster(t, 1, func(c *Config) {
		c.GossipKeyFile, c.GossipListen = key, listen[c.Name]
		c.GossipJoin = []string{listen["n1"]}
		if c.Name == "n2" {
			c.Join, c.BootstrapExpect = nil, 0
		}
	})
	c.startAll()
	c.propose("a")
	c.add("n2").start()
	c.voters("n1", "n2")
	c.converge("a")

	leader := c.leader()
	follower := c.followers(leader)[0]
	wait := func(want Health) {
		t.Helper()
		eventually(t, "its health", func() error {
			for _, m := range follower.node.Members() {
				if m.Name == leader.name && m.Health == want {
					return nil
				}
			}
			return fmt.Errorf("not %s: %+v", want, follower.node.Members())
		})
	}
	wait(Healthy)
	must(t, leader.shutdown())
	wait(Silent)
}

func TestGossipStartsOnceItsNameResolves(t *testing.T) {
	names := dialtest.UseNameServer(t)
	names.Set(dialtest.Answer{Code: dialtest.NoSuchName})
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, gossipkey.Create(key))
	_, port, _ := net.SplitHostPort(freePort(t))
	listen := net.JoinHostPort(dialtest.NewName(), port)
	c := newTestCluster(t, 1, func(c *Config) { c.GossipKeyFile, c.GossipListen = key, listen })
	c.startAll()
	node := c.leader().node
	if len(node.GossipKeyState().InUse) > 0 {
		t.Fatal("the node gossips without an address")
	}
	names.Set(dialtest.Loopback)
	testenv.WaitUntil(t, "gossip", func() bool { return len(node.GossipKeyState().InUse) > 0 })
}
