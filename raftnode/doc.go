// Package raftnode is one member of a Raft cluster for any state machine.
//
// An acknowledged command is on disk on a majority of the nodes, and every node
// applies the commands in the same order. At most one node leads at a time; its
// leadership is a context that ends with it. Nodes of different clusters never
// talk to each other. A disk that hangs costs a node its leadership, but never
// costs the cluster data.
//
// The package does not know what commands mean and does not decide who may call
// it. It never retries a command automatically: it reports an unknown outcome as
// such.
//
// The design is described in docs/design/raftnode.md. docs/design/raft-overrides.md lists where it
// overrides hashicorp/raft.
package raftnode
