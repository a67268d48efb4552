// Package auth decides who a caller is and what it may do.
//
// Every call on every service is checked against one table (see [Allowed]) before any
// handler sees it, and a method that is missing from the table is refused. When a
// capability is revoked, its open streams end within a second. Each refusal and each
// administrative change gets an audit line, without any secret in it. Of many similar refusals, only
// the first few get a line of their own; one more line counts the rest.
//
// The package keeps no secrets: it hashes a token and looks the hash up in this node's replicated
// state. Only nodes are trusted to say on whose behalf they forward a call. It knows nothing of a job
// but its client and pool.
//
// The design is described in docs/design/scheduler.md.
package auth
