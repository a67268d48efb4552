// Package transport carries Raft's messages between nodes, on the TLS port that also serves gRPC.
//
// Raft gets a connection only after the caller has shown a node certificate for its name, and both
// sides have agreed on the cluster and on the node that was meant. The package knows nothing of the
// log, and does not authorize gRPC calls. See docs/design/raftnode.md, and
// docs/design/raft-overrides.md for what it changes in Raft's own transport.
package transport
