// Package scheduler is the service on a node. It connects the replicated state, the
// leader's work, the build logs and the gRPC services, and runs them from start to
// stop.
//
// A node that cannot start says what to change. It can be reached by the other nodes
// before it asks them anything, transfers leadership before it stops, and stops its
// parts in reverse order. The rules are elsewhere: fsm decides what a command does,
// package leader which worker runs a job, and auth who may call which method.
//
// The design is described in docs/design/scheduler.md.
package scheduler
