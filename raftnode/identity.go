package raftnode

import "github.com/weirbuild/weir/raftnode/internal/identity"

// NodeID is a node's identity: a UUID made with its data directory. A node that loses the
// directory gets a new one.
type NodeID = identity.NodeID

// ClusterID is a UUID that is generated when the cluster is created. A recovery from a lost
// majority adds a suffix to it.
type ClusterID = identity.ClusterID

// Peer is a node's identity and address.
type Peer = identity.Peer

// LogEnd is the term and index of the last entry of a log.
type LogEnd = identity.LogEnd
