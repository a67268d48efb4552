// Package workerd is the worker daemon. It holds a session with the cluster, runs the
// attempts that it is granted, and delivers their results and logs, also after a restart.
//
// A lease is on disk before its job starts, and never starts twice. A result is on disk
// before it is sent, and is sent until the cluster acknowledges it. Losing the cluster
// ends no job. When a lease is over, its job is killed and the result dropped.
//
// The cluster decides what runs where. The caller provides an executor for each kind of
// job.
//
// The design is described in docs/design/workerd.md.
package workerd
