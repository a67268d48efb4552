package identity

import (
	"fmt"
	"net"
	"strings"

	"github.com/hashicorp/raft"
)

// NodeID is a node's identity: a UUID made with its data directory. A node that loses the
// directory gets a new one.
type NodeID string

// Peer is a node's identity and address.
type Peer struct {
	ID      NodeID
	Name    string
	Address string // host:port
}

// RaftAddress returns the peer's address in the Raft configuration, NAME@HOST:PORT/ID. This form
// gives every node the peer's name. It also gives the dialer the id to expect, so that a node that
// lost its disk is not mistaken for the member that it was before.
func RaftAddress(p Peer) raft.ServerAddress {
	return raft.ServerAddress(p.Name + "@" + p.Address + "/" + string(p.ID))
}

func (p Peer) String() string {
	if p.Name == "" {
		return p.Address
	}
	return p.Name + " (" + p.Address + ")"
}

// ParsePeer is the inverse of RaftAddress.
func ParsePeer(a raft.ServerAddress) (Peer, error) {
	name, rest, ok := strings.Cut(string(a), "@")
	address, id, ok2 := strings.Cut(rest, "/")
	if !ok || !ok2 {
		return Peer{}, fmt.Errorf("raft address %q is not NAME@HOST:PORT/ID", a)
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return Peer{}, fmt.Errorf("raft address %q: %w", a, err)
	}
	return Peer{ID: NodeID(id), Name: name, Address: address}, nil
}

// PeerOf converts a server of the Raft configuration.
func PeerOf(s raft.Server) Peer {
	p, err := ParsePeer(s.Address)
	if err != nil {
		return Peer{ID: NodeID(s.ID), Name: string(s.ID), Address: string(s.Address)}
	}
	return p
}
