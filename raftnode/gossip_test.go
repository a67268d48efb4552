package raftnode

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/weirbuild/weir/internal/dial/dialtest"
	"github.com/weirbuild/weir/internal/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

func TestGossipKey(t *testing.T) {
	path := filepath.Join(t.TempDir(), "gossip.key")
	must(t, WriteGossipKey(path))
	if err := WriteGossipKey(path); err == nil {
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

func TestGossipListensOnlyAtItsHostName(t *testing.T) {
	dialtest.UseNameServer(t)
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, WriteGossipKey(key))
	config := &Config{Advertise: dialtest.NewName() + ":7000", DataDir: t.TempDir(), GossipKeyFile: key}
	c, err := newGossip(Peer{}, "", hclog.NewNullLogger(), nil).memberlistConfig(config)
	must(t, err)
	if c.BindAddr != "127.0.0.1" || c.AdvertiseAddr != "127.0.0.1" {
		t.Errorf("it listens at %q and advertises %q", c.BindAddr, c.AdvertiseAddr)
	}
}

// Behind NAT, the advertised name stands for an address that the machine does not have.
func TestGossipListensEverywhereIfItsNameIsElsewhere(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const public = "203.0.113.7" // reserved for documentation
	if isLocalAddress(public) {
		t.Skip("this machine can listen at any address")
	}
	dialtest.UseNameServer(t).Set(dialtest.Answer{IPs: []string{public}})
	key, name := filepath.Join(t.TempDir(), "gossip.key"), dialtest.NewName()
	must(t, WriteGossipKey(key))
	for listen, want := range map[string]string{"": "0.0.0.0", "127.0.0.1:7946": "127.0.0.1", name + ":7946": public} {
		config := &Config{Advertise: name + ":7000", GossipListen: listen, DataDir: t.TempDir(), GossipKeyFile: key}
		c, err := newGossip(Peer{}, "", hclog.NewNullLogger(), nil).memberlistConfig(config)
		must(t, err)
		if c.BindAddr != want || c.AdvertiseAddr != public {
			t.Errorf("with --gossip-listen %q it listens at %q and advertises %q", listen, c.BindAddr, c.AdvertiseAddr)
		}
	}
}

func freePort(t *testing.T) string {
	addr, err := freeport.Find("127.0.0.1")
	must(t, err)
	return addr
}

// Where gossip finds the others, each node need be told of one only; and none once
// they are a cluster.
func TestGossipNeedsOneAddress(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, WriteGossipKey(key))
	_, port, _ := net.SplitHostPort(freePort(t))
	var seed []string
	c := newTestCluster(t, 3, func(c *Config) {
		host, _, _ := net.SplitHostPort(c.Advertise)
		c.GossipKeyFile, c.GossipListen, c.Join = key, net.JoinHostPort(host, port), seed
	})
	for i, n := range c.nodes { // machines of their own, as gossip has one port on all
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

// A node that knows no address but one of gossip joins the cluster, and a
// follower sees who is gone.
func TestGossipFindsTheCluster(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, WriteGossipKey(key))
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

// halves is gossip's way between nodes of which, while it is split, each reaches those of
// its own half.
type halves struct {
	*memberlist.NetTransport
	split *atomic.Bool
	own   []string
}

func (h *halves) cut(address string) bool { return h.split.Load() && !slices.Contains(h.own, address) }

func (h *halves) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if h.cut(to.Addr) {
		return time.Now(), nil // it is lost
	}
	return h.NetTransport.WriteToAddress(b, to)
}

func (h *halves) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if h.cut(to.Addr) {
		return nil, errors.New("no way there")
	}
	return h.NetTransport.DialAddressTimeout(to, timeout)
}

// After a long partition each half holds the other's nodes for dead.
func TestGossipHealsAfterALongPartition(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	key := filepath.Join(t.TempDir(), "gossip.key")
	must(t, WriteGossipKey(key))
	_, port, _ := net.SplitHostPort(freePort(t))
	var addresses []string
	for i := range 4 {
		addresses = append(addresses, net.JoinHostPort(fmt.Sprintf("127.0.0.%d", 11+i), port))
	}
	var split atomic.Bool
	var all []*gossip
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() { stop(); running.Wait() })
	for i, a := range addresses {
		g := newGossip(Peer{ID: NodeID(fmt.Sprint("node ", i)), Name: fmt.Sprint("n", i), Address: a}, "", nodetest.Logger("gossip"), func() []Peer { return nil })
		c, err := g.memberlistConfig(&Config{GossipKeyFile: key, GossipListen: a, GossipJoin: addresses, Advertise: a, Profile: patient})
		must(t, err)
		c.ProbeInterval, c.ProbeTimeout, c.GossipToTheDeadTime = 100*time.Millisecond, 50*time.Millisecond, time.Second
		udp, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger})
		must(t, err)
		c.Transport = &halves{udp, &split, addresses[i/2*2:][:2]}
		g.list, err = memberlist.Create(c)
		must(t, err)
		t.Cleanup(func() { _ = g.list.Shutdown() })
		running.Go(func() { g.run(ctx) })
		all = append(all, g)
	}
	see := func(want int) {
		t.Helper()
		eventually(t, fmt.Sprintf("every node to see %d", want), func() error {
			for _, g := range all {
				if n := g.list.NumMembers(); n != want {
					return fmt.Errorf("%s sees %d", g.self.Name, n)
				}
			}
			return nil
		})
	}
	see(4)
	split.Store(true)
	see(2)
	gone := time.After(2 * time.Second) // until nobody speaks to the dead any more
	<-gone
	split.Store(false)
	see(4)
}
