// Package fsm is the replicated state: pools, jobs, queues, leases, workers, clients,
// capabilities and request keys. Commands change it, and return results and events.
//
// The same commands in the same order give the same state, results and snapshot bytes on every
// node, however they were split into log entries. A refused command changes nothing but the
// time. A command costs O(log n), and a copy O(1).
//
// The package is pure: it has no goroutine, clock, random number, logger, metric, file or
// socket. Time comes with the commands, and ids come from counters. The leader decides, for
// example which worker gets a job or when a lease ends. The state checks the decision, and
// applies or refuses it.
//
// Apply, Restore and Clone must not run at the same time as any other method. All other methods
// may run concurrently. A clone can be read while the original changes. Records that queries
// return never change, so callers may keep and read them without a lock, but must not modify
// them.
//
// The design is described in docs/design/fsm.md.
package fsm
