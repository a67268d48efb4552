// Package gossip finds nodes that are not on the static list, and knows which nodes are alive when
// there is no leader to ask. All its traffic is encrypted with the cluster's gossip key.
//
// It decides nothing: a node that it finds is asked for its cluster like any other. See
// docs/design/raftnode.md.
package gossip

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"

	"github.com/weirbuild/weir/internal/network/dial"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

// Config describes a node's part in gossip.
type Config struct {
	Self    identity.Peer
	Version string                 // this node's version, announced to the other nodes
	Members func() []identity.Peer // the other members of the cluster

	Listen string   // host:port, TCP and UDP; empty: the host of Self, port 7946
	Seeds  []string // host:port of other nodes' gossip
	Join   []string // host:port of other nodes; without Seeds, gossip tries their hosts at its own port

	Key         []byte // the configured key
	KeyFile     string // where Key came from, for messages
	KeyringFile string // holds the keys after a rotation, and then takes precedence over Key

	WAN         bool // use timings for nodes that are far apart
	CallTimeout time.Duration
	Logger      hclog.Logger
}

// Gossip is a node's view of the other nodes. Start, then Run, then Stop.
type Gossip struct {
	config Config
	seeds  []string // gossip addresses to join
	port   int      // the gossip port, which is the same on all machines
	list   *memberlist.Memberlist
	keys   *keyring

	unresolved map[string]bool // host names whose last look-up failed; only Run uses this map

	mu   sync.Mutex
	seen map[identity.NodeID]gossipPeer
}

// gossipPeer is what gossip knows about one node.
type gossipPeer struct {
	Peer    identity.Peer
	Version string
	gone    bool
	address string // of its gossip
}

const gossipPort = 7946

func newGossip(config Config) *Gossip {
	return &Gossip{config: config, seen: map[identity.NodeID]gossipPeer{}, unresolved: map[string]bool{}}
}

// Start listens for other nodes.
func Start(ctx context.Context, config Config) (*Gossip, error) {
	g := newGossip(config)
	c, err := g.memberlistConfig(ctx)
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	if g.list, err = memberlist.Create(c); err != nil {
		return nil, fmt.Errorf("start gossip on %s:%d: %w", c.BindAddr, c.BindPort, err)
	}
	return g, nil
}

func (g *Gossip) memberlistConfig(ctx context.Context) (*memberlist.Config, error) {
	config := &g.config
	keys, err := openKeyring(config)
	if err != nil {
		return nil, err
	}
	host, port, err := gossipAddress(config)
	if err != nil {
		return nil, err
	}
	isAdvertisedName := config.Listen == "" && net.ParseIP(host) == nil
	if host, err = resolveHost(ctx, host); err != nil {
		return nil, err
	}
	if isAdvertisedName && !isLocalAddress(host) {
		// the name resolves to an address that this machine does not have, as behind NAT
		host = "0.0.0.0"
	}
	advertise, _, err := net.SplitHostPort(config.Self.Address)
	if err == nil {
		advertise, err = resolveHost(ctx, advertise)
	}
	if err != nil {
		return nil, err
	}
	g.port = port
	g.seeds = config.Seeds
	if len(g.seeds) == 0 {
		for _, a := range config.Join {
			g.seeds = append(g.seeds, g.gossipAddressOf(a))
		}
	}
	c := memberlist.DefaultLANConfig()
	if config.WAN {
		c = memberlist.DefaultWANConfig()
	}
	c.TCPTimeout = config.CallTimeout // keep this short, because stopping waits for a call in progress
	c.Name = string(g.config.Self.ID)
	c.BindAddr = host
	c.BindPort = port
	c.AdvertiseAddr = advertise
	c.AdvertisePort = port
	g.keys = keys
	c.Keyring = keys.ring
	c.Delegate = delegate{g}
	c.Events = delegate{g}
	c.MsgpackUseNewTimeFormat = true
	c.Logger = g.config.Logger.StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})
	return c, nil
}

func gossipAddress(config *Config) (host string, port int, err error) {
	if config.Listen == "" {
		host, _, err = net.SplitHostPort(config.Self.Address)
		return host, gossipPort, err
	}
	host, p, err := net.SplitHostPort(config.Listen)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address %q is not host:port: %w", config.Listen, err)
	}
	if port, err = strconv.Atoi(p); err != nil {
		return "", 0, fmt.Errorf("gossip address %q: the port is not a number", config.Listen)
	}
	return host, port, nil
}

// UnresolvedError means that Start cannot find this node's own address. A later call may succeed.
type UnresolvedError struct {
	Host string
	Err  error
}

func (e *UnresolvedError) Error() string {
	return fmt.Sprintf("find the address of %s: %v", e.Host, e.Err)
}
func (e *UnresolvedError) Unwrap() error { return e.Err }

// resolveHost returns one IP address of a host, preferring IPv4. memberlist accepts no host names,
// and would listen on all interfaces if it were given one.
func resolveHost(ctx context.Context, host string) (string, error) {
	ips, err := dial.LookUp(ctx, host)
	if err != nil {
		return "", &UnresolvedError{Host: host, Err: err}
	}
	return ips[max(0, slices.IndexFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") }))], nil
}

// isLocalAddress reports whether this machine can listen at an IP address.
func isLocalAddress(ip string) bool {
	socket, err := net.ListenPacket("udp", net.JoinHostPort(ip, "0"))
	return err == nil && socket.Close() == nil
}

// gossipAddressOf returns the gossip address of the node at an address.
func (g *Gossip) gossipAddressOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return net.JoinHostPort(host, strconv.Itoa(g.port))
}

// knownAddresses returns the gossip addresses of the seeds and of the cluster's members.
func (g *Gossip) knownAddresses() []string {
	all := slices.Clone(g.seeds)
	for _, m := range g.config.Members() {
		if a := g.gossipAddressOf(m.Address); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// liveAddresses returns the gossip addresses of the nodes that this node sees, including its own. It does not read
// them from memberlist's Members, which memberlist goes on changing.
func (g *Gossip) liveAddresses() map[string]bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	addresses := map[string]bool{}
	for _, s := range g.seen {
		if !s.gone {
			addresses[s.address] = true
		}
	}
	return addresses
}

// missingAddresses returns the IP addresses of known nodes that this node does not see.
func (g *Gossip) missingAddresses(ctx context.Context) (addresses []string) {
	seen := g.liveAddresses()
	for _, a := range g.knownAddresses() {
		host, port, _ := net.SplitHostPort(a)
		ips, err := dial.LookUp(ctx, host)
		if was := g.unresolved[host]; err != nil && !was && ctx.Err() == nil {
			g.config.Logger.Warn("cannot resolve the name of a node; trying again", "name", host, "error", err)
		}
		g.unresolved[host] = err != nil
		for _, ip := range ips {
			if a := net.JoinHostPort(ip, port); !seen[a] {
				seen[a] = true
				addresses = append(addresses, a)
			}
		}
	}
	return addresses
}

// How often a node tries to join known nodes that it does not see: every second while it sees no
// other node, and otherwise every ten seconds. Without this, the two sides of a long partition
// would consider each other dead and never make contact again.
const (
	rejoinInterval = time.Second
	healInterval   = 10 * rejoinInterval
)

// Run joins the nodes that this node does not see, until ctx ends.
func (g *Gossip) Run(ctx context.Context) {
	every := time.NewTicker(rejoinInterval)
	defer every.Stop()
	for looked := (time.Time{}); ; {
		if g.list.NumMembers() < 2 || time.Since(looked) >= healInterval {
			g.joinMissing(ctx)
			looked = time.Now()
		}
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}

func (g *Gossip) joinMissing(ctx context.Context) {
	for _, a := range g.missingAddresses(ctx) {
		if ctx.Err() != nil {
			return
		}
		if _, err := g.list.Join([]string{a}); err != nil {
			g.config.Logger.Debug("cannot reach a node by gossip yet", "address", a, "error", err)
		}
	}
}

// Stop tells the other nodes that this node is leaving, and closes its ports.
func (g *Gossip) Stop() {
	err := errors.Join(g.list.Leave(time.Second), g.list.Shutdown())
	if err != nil {
		g.config.Logger.Debug("gossip stopped", "error", err)
	}
}

// LivePeers returns the other nodes that have neither left nor been declared dead, sorted by id.
func (g *Gossip) LivePeers() []identity.Peer {
	g.mu.Lock()
	defer g.mu.Unlock()
	var peers []identity.Peer
	for id, s := range g.seen {
		if id != g.config.Self.ID && !s.gone {
			peers = append(peers, s.Peer)
		}
	}
	slices.SortFunc(peers, func(a, b identity.Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return peers
}

// IsAlive reports whether a node is alive, and whether gossip knows that at all.
func (g *Gossip) IsAlive(id identity.NodeID) (alive, known bool) {
	for _, m := range g.list.Members() { // Members leaves out dead nodes
		if identity.NodeID(m.Name) == id {
			// a suspected node counts as alive, because memberlist does not report suspicion
			return true, true
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return false, g.seen[id].gone
}

// delegate implements memberlist.Delegate and memberlist.EventDelegate.
type delegate struct{ *Gossip }

// NodeMeta returns what other nodes learn about this one.
func (d delegate) NodeMeta(limit int) []byte {
	meta, err := json.Marshal(gossipPeer{Peer: d.config.Self, Version: d.config.Version})
	if err != nil || len(meta) > limit {
		return nil
	}
	return meta
}

// NotifyJoin is called when a node is seen.
func (d delegate) NotifyJoin(m *memberlist.Node) { d.recordPeer(m, false) }

// NotifyUpdate is called when a node's metadata changes.
func (d delegate) NotifyUpdate(m *memberlist.Node) { d.recordPeer(m, false) }

// NotifyLeave is called when a node leaves or is believed dead.
func (d delegate) NotifyLeave(m *memberlist.Node) { d.recordPeer(m, true) }

func (g *Gossip) recordPeer(m *memberlist.Node, gone bool) {
	var s gossipPeer
	if err := json.Unmarshal(m.Meta, &s); err != nil || s.Peer.ID != identity.NodeID(m.Name) {
		g.config.Logger.Debug("node without readable metadata", "node", m.Name, "error", err)
		return
	}
	s.gone = gone
	s.address = m.Address()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen[s.Peer.ID] = s
}

// NotifyMsg does nothing: weir gossips no messages.
func (d delegate) NotifyMsg([]byte) {}

// GetBroadcasts returns nothing: weir gossips no messages.
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nothing: NodeMeta is all the state there is.
func (d delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState does nothing: NodeMeta is all the state there is.
func (d delegate) MergeRemoteState([]byte, bool) {}
