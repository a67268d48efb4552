// Package statustext has the phrases that one of weir's programs writes for people, and that weir setup
// recognizes because no field says the same. Writer and reader may be of different releases, so a phrase
// never changes.
package statustext

const (
	// Draining is all that a worker's /readyz says while the worker drains.
	Draining = "draining"

	// AwaitsLeadersReport is in the status of a follower that knows its leader, but has no answer from it.
	AwaitsLeadersReport = "waiting for the leader to report"
	// CannotReach is followed by an address, a colon and a reason in the status of a node that has not joined yet.
	CannotReach = "cannot reach "
	// NoAnswer begins that reason if the call has timed out.
	NoAnswer = "no answer"

	// RecoverCommand is in all advice for a cluster that has lost its majority.
	RecoverCommand = "weir server recover"

	// SnapshotFailed is in a snapshot agent's log after each failure. It logs another line once it works again.
	SnapshotFailed = "no snapshot was stored"
	// StandingBy is in its log if another agent has stored the snapshot in the place that they share.
	StandingBy = "standing by"
)
