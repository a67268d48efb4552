// Package session is the worker's side of its session with the cluster. It finds the
// leader, or a follower that relays to it, reports what its [Host] runs, and passes on
// what the leader decides. After a loss it reconnects and starts over.
//
// It never stops a job because the cluster is unreachable, and resends each result until it is
// acknowledged. It gives up only if the cluster refuses this worker permanently. While connected, it
// uses a fixed number of goroutines, however many jobs run.
//
// The design is described in docs/design/workerd.md.
package session
