package raftnode

import "github.com/weirbuild/weir/raftnode/internal/identity"

// NodeID is a node's identity: a UUID made with its data directory. A node that loses the
// directory gets a new one.
type NodeID = identity.NodeID

// ClusterID is a UUID made with the cluster, plus a mark after each recovery from a lost majority.
type ClusterID = identity.ClusterID

// Peer is a node's identity and address.
type Peer = identity.Peer

// LogEnd is the last entry of a log.
type LogEnd = identity.LogEnd
