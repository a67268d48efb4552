// Package reason lists the reasons for which the cluster refuses calls. Every error status of a
// node has one, as the reason of a google.rpc.ErrorInfo whose domain is Domain. Programs can rely
// on it instead of the message: a reason never changes its meaning.
package reason

// Domain is the domain of every ErrorInfo from a node.
const Domain = "weir.build"

// The reasons, each with its gRPC code.
const (
	NotFound        = "not_found"        // NotFound: the requested object never existed
	Expired         = "expired"          // NotFound: the requested object existed, but is no longer kept
	Conflict        = "conflict"         // AlreadyExists: the name or key is in use for something else
	Fenced          = "fenced"           // Aborted: the lease is over, or belongs to another worker
	Full            = "full"             // ResourceExhausted: a documented limit is reached
	Invalid         = "invalid"          // InvalidArgument: the request can never succeed
	TooOld          = "too_old"          // FailedPrecondition: the request key is older than the cluster remembers; the outcome is unknown
	Refused         = "refused"          // FailedPrecondition: the current state does not allow it; the message says why
	Unauthenticated = "unauthenticated"  // Unauthenticated: the capability is missing, unknown or revoked
	Denied          = "denied"           // PermissionDenied: this kind of capability does not allow it
	NoLeader        = "no_leader"        // Unavailable: the node knows no leader; nothing has changed
	Empty           = "empty"            // Unavailable: the node has no data yet; nothing has changed, ask another node
	Busy            = "busy"             // Unavailable: too many changes or transfers are waiting; nothing has changed, repeat the call later
	StoreBroken     = "store_broken"     // Unavailable: the bucket for files, or the disks of too many nodes, do not work; an operator must repair them
	FilesAway       = "files_away"       // Unavailable: no running node has a job's source or input, but it may come back
	Interrupted     = "interrupted"      // Unavailable: the worker's session has ended; it can reconnect at once
	UnknownOutcome  = "unknown_outcome"  // Unavailable: the outcome is unknown; repeat with the same request key
	WrongCluster    = "wrong_cluster"    // FailedPrecondition: the caller belongs to another cluster
	Upgrade         = "upgrade_required" // FailedPrecondition: the caller's release is too old for this cluster
)

// Metadata keys of calls.
const (
	MetaAuthorization = "authorization"      // "Bearer TOKEN"
	MetaClusterID     = "weir-cluster-id"    // the cluster that the caller expects; other clusters refuse the call
	MetaForwardedFor  = "weir-forwarded-for" // the caller's address; only nodes may set it
	MetaRelayedBy     = "weir-relayed-by"    // the name of the forwarding node; only nodes may set it
	MetaKnownAs       = "weir-known-as"      // the caller's MetaClusterID; only nodes may set it
	MetaLogin         = "weir-login"         // present if the token is that of a login; it only chooses the text of a refusal
)

// MetaExpiry is the header key of a warning for the user that the capability expires soon.
const MetaExpiry = "weir-expiry-bin"

// Header keys of stale reads and of the events stream.
const (
	MetaLastContact = "weir-last-contact-ms" // milliseconds since the node heard from a leader; missing if it never has
	MetaBehind      = "weir-behind-bin"      // a message for the user on why the node's state may be older than usual
)
