package fsm

import (
	"fmt"

	"github.com/weirbuild/weir/internal/plural"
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
	ID       string      // of the capability or the bundle
	Repeat   bool        // the command was applied before, with this result
	Recorded bool        // FinishAttempt: the attempt has this lease's own outcome
	Outcome  *pb.Outcome // recorded for the attempt or the job
	Events   []Event     // in order; time alone may cause some, even with a refusal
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
	NotFound Kind = reason.NotFound // it never existed
	Expired  Kind = reason.Expired  // it existed, and was removed after its time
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
	Outcome    pb.OutcomeKind // AttemptEnded, JobSettled
	Job        JobID
	Lease      LeaseID
	Pool       string
	Worker     string
	Client     string
	Capability string
	Message    string // CancelRequested: the reason
}

// EventKind is the kind of an event.
type EventKind uint8

// Kinds of events.
const (
	JobQueued          EventKind = iota + 1 // it is in the backlog: new, after back-off, or after its lease was revoked
	JobBackoff                              // it waits for its next attempt
	LeaseGranted                            // a worker holds it
	CancelRequested                         // it runs, and its worker should stop it
	AttemptEnded                            // its lease is over
	JobSettled                              // it is finished
	LogSealed                               // the log of an attempt is complete
	LogMoved                                // a complete log has new holders
	LogExpired                              // no node has the log any more
	JobTrimmed                              // it was removed
	WorkerRegistered                        // it is new, or has changed
	WorkerForgotten                         // its name is free again
	PoolChanged                             // it is new, or its configuration changed
	PoolDeleted                             // it takes no more jobs or workers
	ClientChanged                           // it was added, removed or changed
	CapabilityCreated                       //
	CapabilityRevoked                       //
	WorkerPaused                            // it was paused or resumed
	LeaderChanged                           // Message is the node that leads now
	WorkerConnected                         // its session has begun
	WorkerDisconnected                      // its session has ended; its leases may continue
	JobMoved                                // its position in the backlog changed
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
