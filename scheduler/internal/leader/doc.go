// Package leader does the leader's work: it serves the workers'
// sessions, proposes the grants that package plan decides, expires the leases of
// silent workers, ends back-offs, and removes old jobs.
//
// A lease expires only after its worker has been silent for the pool's time to live (TTL), and not
// because this node itself was cut off. The TTL is measured on this node's monotonic clock and
// restarts after an election. An ended attempt is acknowledged with the outcome that the cluster
// recorded. Each worker name has at most one session. All of a term's work has stopped when Run
// returns.
//
// The package stores nothing: after an election its memory is rebuilt from the
// replicated state and from what reconnecting workers report. It does not decide
// who may call it, and does not handle build logs.
//
// The design is described in docs/design/leader.md and docs/design/leases.md.
package leader
