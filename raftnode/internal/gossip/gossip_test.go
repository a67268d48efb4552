package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/weirbuild/weir/internal/network/dial/dialtest"
	"github.com/weirbuild/weir/internal/network/freeport"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/gossipkey"
	"github.com/weirbuild/weir/raftnode/internal/identity"
	"github.com/weirbuild/weir/raftnode/internal/nodetest"
)

var must, eventually = testenv.Must, testenv.WaitForSuccess

var testKey = make([]byte, gossipkey.Size)

func TestGossipListensOnlyAtItsHostName(t *testing.T) {
	dialtest.UseNameServer(t)
	config := Config{Self: identity.Peer{Address: dialtest.NewName() + ":7000"}, Key: testKey, Logger: hclog.NewNullLogger()}
	c, err := newGossip(config).memberlistConfig(t.Context())
	must(t, err)
	if c.BindAddr != "127.0.0.1" || c.AdvertiseAddr != "127.0.0.1" {
		t.Errorf("it listens at %q and advertises %q", c.BindAddr, c.AdvertiseAddr)
	}
}

// Behind NAT, the advertised name stands for an address that the machine does not have.
func TestGossipListensEverywhereIfItsNameIsElsewhere(t *testing.T) {
	const public = "203.0.113.7" // reserved for documentation
	if isLocalAddress(public) {
		t.Skip("this machine can listen at any address")
	}
	dialtest.UseNameServer(t).Set(dialtest.Answer{IPs: []string{public}})
	name := dialtest.NewName()
	for listen, want := range map[string]string{"": "0.0.0.0", "127.0.0.1:7946": "127.0.0.1", name + ":7946": public} {
		config := Config{Self: identity.Peer{Address: name + ":7000"}, Listen: listen, Key: testKey, Logger: hclog.NewNullLogger()}
		c, err := newGossip(config).memberlistConfig(t.Context())
		must(t, err)
		if c.BindAddr != want || c.AdvertiseAddr != public {
			t.Errorf("with --gossip-listen %q it listens at %q and advertises %q", listen, c.BindAddr, c.AdvertiseAddr)
		}
	}
}

// partitionedTransport reaches only the nodes of its own half while split is set.
type partitionedTransport struct {
	*memberlist.NetTransport
	split *atomic.Bool
	own   []string
}

func (h *partitionedTransport) isCutOff(address string) bool {
	return h.split.Load() && !slices.Contains(h.own, address)
}

func (h *partitionedTransport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	if h.isCutOff(to.Addr) {
		return time.Now(), nil // drop the packet
	}
	return h.NetTransport.WriteToAddress(b, to)
}

func (h *partitionedTransport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if h.isCutOff(to.Addr) {
		return nil, errors.New("no way there")
	}
	return h.NetTransport.DialAddressTimeout(to, timeout)
}

// After a long partition, each half considers the other's nodes dead.
func TestGossipHealsAfterALongPartition(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	free, err := freeport.Find("127.0.0.1")
	must(t, err)
	_, port, _ := net.SplitHostPort(free)
	var addresses []string
	for i := range 4 {
		addresses = append(addresses, net.JoinHostPort(fmt.Sprintf("127.0.0.%d", 11+i), port))
	}
	var split atomic.Bool
	var all []*Gossip
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(func() { stop(); running.Wait() })
	for i, a := range addresses {
		g := newGossip(Config{
			Self:        identity.Peer{ID: identity.NodeID(fmt.Sprint("node ", i)), Name: fmt.Sprint("n", i), Address: a},
			Members:     func() []identity.Peer { return nil },
			Key:         testKey,
			Listen:      a,
			Seeds:       addresses,
			CallTimeout: time.Second,
			Logger:      nodetest.Logger("gossip"),
		})
		c, err := g.memberlistConfig(t.Context())
		must(t, err)
		c.ProbeInterval, c.ProbeTimeout, c.GossipToTheDeadTime = 100*time.Millisecond, 50*time.Millisecond, time.Second
		udp, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{c.BindAddr}, BindPort: c.BindPort, Logger: c.Logger})
		must(t, err)
		c.Transport = &partitionedTransport{udp, &split, addresses[i/2*2:][:2]}
		g.list, err = memberlist.Create(c)
		must(t, err)
		t.Cleanup(func() { _ = g.list.Shutdown() })
		running.Go(func() { g.Run(ctx) })
		all = append(all, g)
	}
	see := func(want int) {
		t.Helper()
		eventually(t, fmt.Sprintf("every node to see %d", want), func() error {
			for _, g := range all {
				if n := g.list.NumMembers(); n != want {
					return fmt.Errorf("%s sees %d", g.config.Self.Name, n)
				}
			}
			return nil
		})
	}
	see(4)
	split.Store(true)
	see(2)
	gone := time.After(2 * time.Second) // wait until memberlist stops gossiping to the nodes that it considers dead
	testenv.Receive(t, gone)
	split.Store(false)
	see(4)
	eventually(t, "no node to be missed", func() error {
		if live := all[0].liveAddresses(); len(live) != len(addresses) || !live[addresses[0]] || !live[addresses[3]] {
			return fmt.Errorf("n0 sees %v", live)
		}
		return nil
	})
}
