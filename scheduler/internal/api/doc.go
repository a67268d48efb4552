// Package api implements a node's gRPC services: jobs for clients, the cluster's
// configuration for operators, and the streams of workers.
//
// Any node answers any call: a node that does not lead forwards it to the leader, and
// redirects workers there. A write is acknowledged only once a majority has it on
// disk. Every error carries a reason that programs can act on. Without a leader, the
// caller gets an answer within five seconds that says what this node knows.
//
// The package makes no decisions of its own: fsm decides what a command does, package
// leader which worker runs a job, and auth who may call a method. It keeps nothing that a
// restart would lose.
//
// Each gRPC service has a type, such as jobService, and its files begin with its name. What several
// services need is in the type common. The files without such a prefix handle every call.
//
// The design is described in docs/design/scheduler.md.
package api
