package fsm

import (
	"fmt"

	"github.com/weirbuild/weir/internal/text/plural"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Result is the outcome of a command. If a command is repeated because its reply was lost, the
// result is the same, with Repeat set.
type Result struct {
	Refusal  *Refusal // why nothing changed; nil: the command was applied
	Job      JobID
	Lease    LeaseID
	Attempt  AttemptNo
	Worker   string
	ID       string      // id of the capability or bundle that the command concerns
	Repeat   bool        // the command was applied before, with this result
	Recorded bool        // FinishAttempt: the attempt's outcome is the one that the lease's holder reported
	Outcome  *pb.Outcome // recorded for the attempt or the job
	Events   []Event     // in order; the passing of time may cause events even if the command is refused

	AwaitsArtifacts bool // FinishAttempt: the report is not yet the result, since the job waits for the offered artifacts
}

// Refusal explains why a command or a query was refused.
type Refusal struct {
	Kind    Kind
	Message string // for users: what was refused, and what to do next
}

// Error returns the message.
func (r *Refusal) Error() string { return r.Message }

// Kind is the kind of a refusal. Its values are those of package reason.
type Kind string

// Kinds of refusals.
const (
	NotFound Kind = reason.NotFound // the object never existed
	Expired  Kind = reason.Expired  // the object existed, and was removed after its retention time
	Conflict Kind = reason.Conflict // the name or key is already used for something else
	Fenced   Kind = reason.Fenced   // the lease is over, or belongs to another worker
	Full     Kind = reason.Full     // a documented limit is reached
	Invalid  Kind = reason.Invalid  // the request can never succeed
	TooOld   Kind = reason.TooOld   // the request key is older than the state remembers
	Refused  Kind = reason.Refused  // the state does not allow it now
)

func refusal(kind Kind, format string, args ...any) *Refusal {
	return &Refusal{Kind: kind, Message: fmt.Sprintf(format, args...)}
}

func refuse(kind Kind, format string, args ...any) Result {
	return Result{Refusal: refusal(kind, format, args...)}
}

// countWithNoun returns a number with its noun, such as "1 job" or "2 jobs".
func countWithNoun[N ~int | ~uint32](n N, noun string) string { return plural.Count(n, noun, noun+"s") }

// Event is something that happened while a command was applied.
type Event struct {
	Kind       EventKind
	Attempt    AttemptNo
	Outcome    pb.OutcomeKind // set for AttemptEnded and JobSettled
	Job        JobID
	Lease      LeaseID
	Pool       string
	Worker     string
	Client     string
	Capability string
	Message    string // detail for some kinds, such as the reason of a CancelRequested
}

// EventKind is the kind of an event.
type EventKind uint8

// Kinds of events.
const (
	JobQueued          EventKind = iota + 1 // the job entered the backlog: new, after back-off, or after a revoked lease
	JobBackoff                              // the job waits in back-off for its next attempt
	LeaseGranted                            // the job was granted to a worker
	CancelRequested                         // the worker should stop the running job
	AttemptEnded                            // an attempt's lease has ended
	JobSettled                              // the job has finished
	LogSealed                               // the log of an attempt is complete
	LogMoved                                // a complete log is now held by other nodes
	LogExpired                              // no node has the log any more
	JobTrimmed                              // the finished job was removed from the state
	WorkerRegistered                        // the worker is new, or its registration has changed
	WorkerForgotten                         // the worker was removed, and its name is free again
	PoolChanged                             // the pool is new, or its configuration changed
	PoolDeleted                             // the pool was deleted, and takes no more jobs or workers
	ClientChanged                           // the client was added, removed or changed
	CapabilityCreated                       //
	CapabilityRevoked                       //
	WorkerPaused                            // the worker was paused or resumed
	LeaderChanged                           // Message is the node that leads now
	WorkerConnected                         // the worker's session has begun
	WorkerDisconnected                      // the worker's session has ended; its leases may continue
	JobMoved                                // the job's position in the backlog changed
	ConcurrencyFreed                        // an ended attempt no longer holds its concurrency key
	HintsForgotten                          // the worker has pruned the caches of some hints
	TimeSet                                 // the cluster's time was set back
	StateRestored                           // everything may have changed: Message says where the snapshot is from
)

var eventNames = [...]string{
	JobQueued: "job-queued", JobBackoff: "job-backoff", LeaseGranted: "lease-granted",
	CancelRequested: "cancel-requested", AttemptEnded: "attempt-ended", JobSettled: "job-settled",
	LogSealed: "log-sealed", LogMoved: "log-moved", LogExpired: "log-expired", JobTrimmed: "job-trimmed",
	WorkerRegistered: "worker-registered", WorkerForgotten: "worker-forgotten",
	PoolChanged: "pool-changed", PoolDeleted: "pool-deleted", ClientChanged: "client-changed",
	CapabilityCreated: "capability-created", CapabilityRevoked: "capability-revoked", WorkerPaused: "worker-paused",
	LeaderChanged: "leader-changed", WorkerConnected: "worker-connected", WorkerDisconnected: "worker-disconnected",
	JobMoved: "job-moved", ConcurrencyFreed: "permit-freed", HintsForgotten: "hints-forgotten",
	TimeSet: "time-set", StateRestored: "state-restored",
}

// String returns the kind's name, such as "job-queued".
func (k EventKind) String() string {
	if int(k) < len(eventNames) && eventNames[k] != "" {
		return eventNames[k]
	}
	return fmt.Sprintf("event-%d", uint8(k))
}
