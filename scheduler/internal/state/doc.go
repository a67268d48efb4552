// Package state is the cluster's replicated state on one node: an fsm.State that a raftnode.Node
// replicates.
//
// Every command carries the cluster's time. Subscribers get each event once and in order, or learn
// that they have missed some. Read shows every change that was acknowledged before it. A node that
// does not understand a command stops, so that its state never differs from that of the other
// nodes.
//
// The package decides nothing. It never repeats a command, and returns an error if a command's
// outcome is unknown.
//
// The design is described in docs/design/leader.md.
package state
