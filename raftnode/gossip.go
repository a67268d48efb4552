package raftnode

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

	"github.com/weirbuild/weir/internal/dial"
)

// gossip finds nodes that are not on the static list, and knows which nodes are alive when
// there is no leader to ask. It decides nothing: a node that it finds is asked for its cluster
// like any other.
type gossip struct {
	self    Peer
	version string
	seeds   []string      // others' gossip, as configured
	members func() []Peer // the cluster's others
	port    int           // of gossip on all machines
	log     hclog.Logger
	list    *memberlist.Memberlist
	keys    *keyring

	unresolved map[string]bool // names; only run uses it

	mu   sync.Mutex
	seen map[NodeID]gossipPeer
}

// gossipPeer is what gossip knows about one node.
type gossipPeer struct {
	Peer    Peer
	Version string
	gone    bool
}

const gossipPort = 7946

func newGossip(self Peer, version string, log hclog.Logger, members func() []Peer) *gossip {
	return &gossip{self: self, version: version, log: log, members: members, seen: map[NodeID]gossipPeer{}, unresolved: map[string]bool{}}
}

func (n *Node) startGossip() (*gossip, error) {
	g := newGossip(n.self, n.config.Version, n.log.Named("gossip"), n.otherVoters)
	c, err := g.memberlistConfig(&n.config)
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}
	if g.list, err = memberlist.Create(c); err != nil {
		return nil, fmt.Errorf("start gossip on %s:%d: %w", c.BindAddr, c.BindPort, err)
	}
	n.gossip.Store(g)
	return g, nil
}

func (g *gossip) memberlistConfig(config *Config) (*memberlist.Config, error) {
	keys, err := openKeyring(config, g.log)
	if err != nil {
		return nil, err
	}
	host, port, err := gossipAddress(config)
	if err != nil {
		return nil, err
	}
	isAdvertisedName := config.GossipListen == "" && net.ParseIP(host) == nil
	if host, err = resolveHost(host); err != nil {
		return nil, err
	}
	if isAdvertisedName && !isLocalAddress(host) { // as behind NAT
		host = "0.0.0.0"
	}
	advertise, _, err := net.SplitHostPort(config.Advertise)
	if err == nil {
		advertise, err = resolveHost(advertise)
	}
	if err != nil {
		return nil, err
	}
	g.port, g.seeds = port, config.GossipJoin
	if len(g.seeds) == 0 {
		for _, a := range config.Join {
			g.seeds = append(g.seeds, g.gossipAddressOf(a))
		}
	}
	c := memberlist.DefaultLANConfig()
	if config.Profile.Name == WAN.Name {
		c = memberlist.DefaultWANConfig()
	}
	c.TCPTimeout = config.Profile.RPC // a node that stops waits for a call that has begun
	c.Name = string(g.self.ID)
	c.BindAddr, c.BindPort = host, port
	c.AdvertiseAddr, c.AdvertisePort = advertise, port
	g.keys, c.Keyring = keys, keys.ring
	c.Delegate, c.Events = g, g
	c.MsgpackUseNewTimeFormat = true
	c.Logger = g.log.StandardLogger(&hclog.StandardLoggerOptions{InferLevels: true})
	return c, nil
}

func gossipAddress(config *Config) (host string, port int, err error) {
	if config.GossipListen == "" {
		host, _, err = net.SplitHostPort(config.Advertise)
		return host, gossipPort, err
	}
	host, p, err := net.SplitHostPort(config.GossipListen)
	if err != nil {
		return "", 0, fmt.Errorf("gossip address %q is not host:port: %w", config.GossipListen, err)
	}
	if port, err = strconv.Atoi(p); err != nil {
		return "", 0, fmt.Errorf("gossip address %q: the port is not a number", config.GossipListen)
	}
	return host, port, nil
}

// resolveHost returns one IP address of a host, of version 4 if it has one. Gossip uses no names,
// and would listen on all interfaces if it were given one.
func resolveHost(host string) (string, error) {
	ips, err := dial.LookUp(context.Background(), host)
	if err != nil {
		return "", fmt.Errorf("find the address of %s: %w", host, err)
	}
	return ips[max(0, slices.IndexFunc(ips, func(ip string) bool { return !strings.Contains(ip, ":") }))], nil
}

// isLocalAddress reports whether this machine can listen at an IP address.
func isLocalAddress(ip string) bool {
	socket, err := net.ListenPacket("udp", net.JoinHostPort(ip, "0"))
	return err == nil && socket.Close() == nil
}

// gossipAddressOf returns the gossip address of the node at an address.
func (g *gossip) gossipAddressOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return net.JoinHostPort(host, strconv.Itoa(g.port))
}

// knownAddresses returns the gossip addresses of the seeds and of the cluster's members.
func (g *gossip) knownAddresses() []string {
	all := slices.Clone(g.seeds)
	for _, m := range g.members() {
		if a := g.gossipAddressOf(m.Address); !slices.Contains(all, a) {
			all = append(all, a)
		}
	}
	return all
}

// missingAddresses returns the IP addresses of known nodes that this node does not see.
func (g *gossip) missingAddresses(ctx context.Context) (addresses []string) {
	seen := map[string]bool{}
	for _, m := range g.list.Members() { // the dead are not among them
		seen[m.Address()] = true
	}
	for _, a := range g.knownAddresses() {
		host, port, _ := net.SplitHostPort(a)
		ips, err := dial.LookUp(ctx, host)
		if was := g.unresolved[host]; err != nil && !was && ctx.Err() == nil {
			g.log.Warn("cannot resolve the name of a node; trying again", "name", host, "error", err)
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

// A node that sees no other looks for them every second, otherwise every ten seconds:
// after a long partition each side believes the other dead and would not contact it again.
const (
	rejoinInterval = time.Second
	healEvery      = 10 * rejoinInterval
)

// run joins the nodes that this node does not see, until ctx ends.
func (g *gossip) run(ctx context.Context) {
	every := time.NewTicker(rejoinInterval)
	defer every.Stop()
	for looked := (time.Time{}); ; {
		if g.list.NumMembers() < 2 || time.Since(looked) >= healEvery {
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

func (g *gossip) joinMissing(ctx context.Context) {
	for _, a := range g.missingAddresses(ctx) {
		if ctx.Err() != nil {
			return
		}
		if _, err := g.list.Join([]string{a}); err != nil {
			g.log.Debug("cannot reach a node by gossip yet", "address", a, "error", err)
		}
	}
}

func (g *gossip) stop() {
	err := errors.Join(g.list.Leave(time.Second), g.list.Shutdown())
	if err != nil {
		g.log.Debug("gossip stopped", "error", err)
	}
}

// livePeers returns the others that are not gone.
func (g *gossip) livePeers() []Peer {
	g.mu.Lock()
	defer g.mu.Unlock()
	var peers []Peer
	for id, s := range g.seen {
		if id != g.self.ID && !s.gone {
			peers = append(peers, s.Peer)
		}
	}
	slices.SortFunc(peers, func(a, b Peer) int { return strings.Compare(string(a.ID), string(b.ID)) })
	return peers
}

// healthOf returns what gossip knows about a node's health, or "" if nothing.
func (g *gossip) healthOf(id NodeID) Health {
	for _, m := range g.list.Members() { // the dead are not among them
		if NodeID(m.Name) == id { // memberlist does not tell whom it suspects
			return Healthy
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if s, known := g.seen[id]; known && s.gone {
		return Silent
	}
	return ""
}

// The methods of memberlist.Delegate and memberlist.EventDelegate.

// NodeMeta returns what other nodes learn about this one.
func (g *gossip) NodeMeta(limit int) []byte {
	meta, err := json.Marshal(gossipPeer{Peer: g.self, Version: g.version})
	if err != nil || len(meta) > limit {
		return nil
	}
	return meta
}

// NotifyJoin is called when a node is seen.
func (g *gossip) NotifyJoin(m *memberlist.Node) { g.recordPeer(m, false) }

// NotifyUpdate is called when a node's metadata changes.
func (g *gossip) NotifyUpdate(m *memberlist.Node) { g.recordPeer(m, false) }

// NotifyLeave is called when a node leaves or is believed dead.
func (g *gossip) NotifyLeave(m *memberlist.Node) { g.recordPeer(m, true) }

func (g *gossip) recordPeer(m *memberlist.Node, gone bool) {
	var s gossipPeer
	if err := json.Unmarshal(m.Meta, &s); err != nil || s.Peer.ID != NodeID(m.Name) {
		g.log.Debug("node without readable metadata", "node", m.Name, "error", err)
		return
	}
	s.gone = gone
	g.mu.Lock()
	defer g.mu.Unlock()
	g.seen[s.Peer.ID] = s
}

// NotifyMsg does nothing: weir gossips no messages.
func (g *gossip) NotifyMsg([]byte) {}

// GetBroadcasts returns nothing: weir gossips no messages.
func (g *gossip) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState returns nothing: NodeMeta is all the state there is.
func (g *gossip) LocalState(bool) []byte { return nil }

// MergeRemoteState does nothing: NodeMeta is all the state there is.
func (g *gossip) MergeRemoteState([]byte, bool) {}
