package raftnode

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode/internal/identity"
)

const (
	// hintInterval is how often the reported addresses of members (hints) are verified.
	hintInterval = 250 * time.Millisecond
	// searchInterval is how often a node without a leader asks every address that it knows.
	searchInterval = time.Second
)

// findMembers looks for members that have moved, until ctx ends. While there is a leader, it only
// verifies addresses that other nodes have reported. Without a leader, it also asks every address
// that it knows.
func (n *Node) findMembers(ctx context.Context) {
	look := time.NewTicker(hintInterval)
	defer look.Stop()
	var searched time.Time
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		stored := n.storedPeers()
		n.addresses.dropOutdated(stored)
		addresses := n.addresses.takeHints()
		if _, led := n.Leader(); !led && len(stored) > 0 && time.Since(searched) >= searchInterval {
			searched = time.Now()
			addresses = append(addresses, n.joinAddresses()...)
		}
		slices.Sort(addresses)
		var asking sync.WaitGroup
		for _, address := range slices.Compact(addresses) {
			asking.Go(func() { n.identifyNodeAt(ctx, address) })
		}
		asking.Wait()
	}
}

// identifyNodeAt asks the node at an address who it is, and records the address if a member has
// moved there. The node is trusted if it belongs to this cluster, advertises that address, and has
// a member's id and a certificate for that member's name. While there is no leader, the addresses
// that the node reports for other members are queued for verification.
func (n *Node) identifyNodeAt(ctx context.Context, address string) {
	var s *pb.NodeStatus
	var remote peer.Peer
	err := n.callAny(ctx, address, func(ctx context.Context, c pb.MembershipClient) (err error) {
		s, err = c.Status(ctx, &pb.StatusRequest{}, grpc.Peer(&remote))
		return err
	})
	if err != nil || ClusterID(s.ClusterId) != n.currentClusterID() {
		return
	}
	stored, isMember := n.storedPeer(NodeID(s.NodeId))
	isOtherMember := isMember && stored.ID != n.self.ID
	switch {
	case s.Address != address:
		n.noteHint(NodeID(s.NodeId), s.Address)
	case isOtherMember && certifiedName(&remote) == stored.Name && n.addresses.withCurrentAddress(stored).Address != address:
		if err := n.checkHasLeft(ctx, stored, address); err != nil {
			n.log.Warn("ignoring a member's second address", "address", address, "error", err)
			return
		}
		n.log.Info("found a member at another address", "member", stored.Name, "address", address, "before", stored.Address)
		n.addresses.recordMove(stored, address)
	}
	if _, led := n.Leader(); !led {
		for _, m := range s.Members {
			n.noteHint(NodeID(m.NodeId), m.Address)
		}
	}
}

// checkHasLeft returns an error if a member that claims a new address still runs at its present one.
// Two nodes with copies of one data directory could each vote in the same term.
func (n *Node) checkHasLeft(ctx context.Context, member Peer, newAddress string) error {
	present := n.addresses.withCurrentAddress(member).Address
	if present == newAddress {
		return nil
	}
	var s *pb.NodeStatus
	err := n.callAny(ctx, present, func(ctx context.Context, c pb.MembershipClient) (err error) {
		s, err = c.Status(ctx, &pb.StatusRequest{})
		return err
	})
	if err == nil && NodeID(s.NodeId) == member.ID && s.Address == present {
		return fmt.Errorf("%w: %s still runs at %s, and the node at %s has a copy of its data directory: stop one of them",
			ErrRefused, member.Name, present, newAddress)
	}
	return nil
}

// noteHint queues an address for checking, unless the member is already known to be there.
func (n *Node) noteHint(id NodeID, address string) {
	stored, isMember := n.storedPeer(id)
	if !isMember || id == n.self.ID {
		return
	}
	if n.addresses.withCurrentAddress(stored).Address != address && checkHostPort(address) == nil {
		n.addresses.addHint(address)
	}
}

// storedPeers returns the members with the addresses in Raft's configuration.
func (n *Node) storedPeers() (peers []Peer) {
	if r := n.raft.Load(); r != nil {
		for _, s := range configuredServers(r) {
			peers = append(peers, identity.PeerOf(s))
		}
	}
	return peers
}

func (n *Node) storedPeer(id NodeID) (Peer, bool) {
	for _, p := range n.storedPeers() {
		if p.ID == id {
			return p, true
		}
	}
	return Peer{}, false
}

// saveAddresses keeps the other members' addresses in a file, until ctx ends.
func (n *Node) saveAddresses(ctx context.Context) {
	look := time.NewTicker(hintInterval)
	defer look.Stop()
	saved := StoredAddresses(n.config.DataDir)
	logFilter := repeatFilter{after: time.Hour}
	for running := true; running; {
		select {
		case <-look.C:
		case <-ctx.Done():
			running = false
		}
		var now []string
		for _, p := range n.storedPeers() {
			if p.ID != n.self.ID {
				now = append(now, n.addresses.withCurrentAddress(p).Address)
			}
		}
		if len(now) == 0 || slices.Equal(now, saved) {
			continue
		}
		if err := n.store.SaveAddresses(now); err == nil {
			saved = now
		} else if logFilter.shouldLog("") {
			n.log.Warn("cannot save the members' addresses; trying again", "error", err)
		}
	}
}
