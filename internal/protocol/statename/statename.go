// Package statename has the states of workers and members that the protocol carries as strings. Writer
// and reader may be of different releases, so a name never changes.
package statename

// The states of a worker, as in Worker.state.
const (
	WorkerReady        = "ready"
	WorkerPaused       = "paused"
	WorkerDraining     = "draining"
	WorkerNotReady     = "not ready" // takes no jobs or, if it is impaired, only some
	WorkerSilent       = "silent"    // is connected, and has missed heartbeats
	WorkerAwaited      = "awaited"   // was known to an earlier leader, and may still be looking for the new one
	WorkerDisconnected = "disconnected"
)

// The health of a member, as in Member.health and MemberHealth.health.
const (
	MemberHealthy    = "ok"
	MemberCatchingUp = "catching up"
	MemberSilent     = "silent"
	MemberUnfit      = "unfit" // only in the autopilot's report
)

// The suffrage of a member, as in Member.suffrage.
const (
	Voter    = "voter"
	Nonvoter = "nonvoter"
)

// The states of a node, as in NodeStatus.state. A member reports the name of its Raft state in lower
// case, which may also be "follower" or "candidate".
const (
	NodeWaiting  = "waiting" // has not started Raft yet
	NodeJoining  = "joining" // runs Raft, but is not a member
	NodeLeader   = "leader"
	NodeShutdown = "shutdown"
)
