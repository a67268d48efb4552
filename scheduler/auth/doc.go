// Package auth decides who a caller is and what it may do.
//
// Every call on every service is checked against one table (see [Allowed]) before any
// handler sees it, and a method that is missing from the table is refused. When a
// capability is revoked, its open streams end within a second. Each refusal and each
// administrative change gets an audit line, without any secret in it. If many
// refusals are alike, only the first few get a line of their own; the others are
// counted in one.
//
// The package keeps no secrets: it hashes a token and looks the hash up in this node's
// replicated state. It believes only nodes when they say for whom they forward a call.
// Of a job, it knows only the client and the pool.
package auth
