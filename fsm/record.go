package fsm

import (
	"crypto/sha256"
	"strconv"

	"github.com/weirbuild/weir/proto/pb"
)

// JobID is the number of a job. Ids count up from 1. A recovery, or a restore into another cluster,
// skips a million of them or more: see JobsToSkipAfter.
type JobID uint64

// String returns the decimal number.
func (id JobID) String() string { return strconv.FormatUint(uint64(id), 10) }

// LeaseID is the number of a lease: an epoch in the upper bits, a counter in the lower ones. It
// only grows, even after the cluster was restored from a backup.
type LeaseID uint64

const leaseCounterBits = 44

// String returns the decimal number.
func (id LeaseID) String() string { return strconv.FormatUint(uint64(id), 10) }

// AttemptNo is the number of a job's attempt, from 1.
type AttemptNo uint32

// Digest is a SHA-256.
type Digest [sha256.Size]byte

// Job is a job. It must not be modified, and neither must its slices: each change makes a new
// record, which shares unchanged parts.
type Job struct {
	ID     JobID
	Pool   string
	Urgent bool
	*Submission

	State     pb.JobState
	Failures  uint32  // attempts that count towards the pool's limit
	FairStart int64   // ms, like all times here
	Charge    int64   // how far the job moved its client's share
	ChargedTo int64   // the share's end then, plus its Returned; 0: from before RefundLevel
	NotBefore int64   // in back-off: when the job returns to the backlog
	Lease     LeaseID // running: the lease of the last attempt; otherwise 0
	Attempts  []Attempt
	Sealed    []byte        // encrypted secrets; nil if it has none or is finished
	Cancel    *Cancellation // set if it was cancelled while it ran
	Settled   int64
	Outcome   *pb.Outcome // set once it is finished
	Files     *JobFiles   // nil: it has no source, inputs or artifacts
}

// Submission holds the values that a job was submitted with.
type Submission struct {
	Client        string
	Spec          []byte // marshalled pb.JobSpec, as submitted
	SpecSHA256    Digest
	RequestKey    string // empty: none
	Hint          string // cache hint; empty: none
	Submitted     int64
	WaitLimit     int64         // ms, applied to each wait separately; 0: none
	Slots         uint32        // at least 1
	About         *pb.JobAbout  // nil: it has no name, ref or link
	UploadDetails string        // as in pb.SubmitRequest
	SharedUse     *pb.SharedUse // nil: it takes nothing from shared jobs
	Terms
}

// Terms are a job's optional conditions for starting and retrying it.
type Terms struct {
	Labels      []Label
	Priority    uint32  // among the waiting jobs of its client
	AtMost      uint32  // how many jobs with the concurrency key may run at once
	Concurrency string  // concurrency key; empty: none
	RetryExits  []int32 // exit codes after which it is tried again; sorted
	Interactive bool    // a person waits for it, so it may use extra slots
	GoesFirst   bool    // before its client's jobs that have no priority
}

// Label is a property of a worker that a job may require.
type Label struct{ Name, Value string }

// Cancellation is a request to end a running job.
type Cancellation struct{ Reason string }

// Attempt is one run of a job under a lease. A job keeps its newest MaxAttempts.
type Attempt struct {
	No             AttemptNo
	Cached         bool // the worker had the cache for the job's hint
	Held           bool // the lease has ended, but still holds the concurrency key
	Lease          LeaseID
	Worker         string
	Key            *Digest // hash of the worker's instance key
	Started        int64
	Ended          int64        // 0: it runs
	Outcome        *pb.Outcome  // nil: it runs
	Phases         Phases       // and the usage of the outcome, which itself has neither
	Log            *pb.LogInfo  // nil: not complete yet
	RenewalTimeout int64        // ms without an acknowledged renewal until the worker kills it; 0: never
	Reservation    *Reservation // nil: it takes the job's slots, and no memory is set aside
}

// Running reports whether a worker holds the job.
func (j *Job) Running() bool { return j.State == pb.JobState_JOB_STATE_RUNNING }

// Waiting reports whether the job is in the backlog or in back-off.
func (j *Job) Waiting() bool {
	return j.State == pb.JobState_JOB_STATE_QUEUED || j.State == pb.JobState_JOB_STATE_BACKOFF
}

// Last returns the newest attempt, or nil before the first.
func (j *Job) Last() *Attempt {
	if len(j.Attempts) == 0 {
		return nil
	}
	return &j.Attempts[len(j.Attempts)-1]
}

// Worker returns the worker that runs, or last ran, the job. It returns "" before the first
// attempt.
func (j *Job) Worker() string {
	if a := j.Last(); a != nil {
		return a.Worker
	}
	return ""
}

// Attempt returns an attempt by number; 0 is the newest.
func (j *Job) Attempt(no AttemptNo) (*Attempt, bool) {
	for i := range j.Attempts {
		if a := &j.Attempts[len(j.Attempts)-1-i]; no == 0 || a.No == no {
			return a, true
		}
	}
	return nil, false
}

// HeldBy reports whether the attempt's lease belongs, or belonged, to the worker with this name
// and instance key (as its SHA-256).
func (a *Attempt) HeldBy(worker string, keySHA256 []byte) bool {
	return a.Worker == worker && string(a.Key[:]) == string(keySHA256)
}

// Pool is a named group of workers with one backlog.
type Pool struct {
	Name    string
	Config  *pb.PoolConfig // as the operator gave it; Limits adds the defaults
	Created int64
	Queued  int // in the backlog
	Backoff int
	Running int
	Settled int
	Workers int    // registered
	Hints   int    // known (hint, worker) pairs
	Costs   int    // stored measurements
	Pause   *Pause // nil: its jobs may start

	limits *pb.PoolConfig // Config with the defaults

	hour *urgentHour // urgent jobs of all clients; nil: unknown, or not limited

	deleted bool // kept only for its finished jobs

	batch uint64 // the batch that made this record and may still change it
}

// Worker is a registered worker: a name in a pool that belongs to an instance key.
type Worker struct {
	Pool      string
	Name      string
	Key       Digest  // SHA-256 of the instance key
	key       *Digest // the same, shared with the attempts
	Slots     uint32
	Used      uint32 // slots in use by its leases
	Leases    int
	Labels    []Label // sorted by name
	Version   string
	FirstSeen int64
	Pause     *Pause // nil: it may get new jobs

	ExtraSlots      uint32 // further slots, only for interactive jobs
	UsedInteractive uint32 // the part of Used that interactive jobs hold without a reservation; they fill the extra slots first

	Resources Resources

	Capability string  // id of the one that it last used; empty: unknown
	Begun      LeaseID // the highest lease that it is known to have started

	batch uint64 // see Pool
}

// Free returns the number of unused slots, without the extra ones.
func (w *Worker) Free() uint32 {
	used := w.Used - min(w.UsedInteractive, w.ExtraSlots)
	return w.Slots - min(used, w.Slots)
}

// freeFor returns the number of unused slots that a job may take.
func (w *Worker) freeFor(j *Job) uint32 {
	if !j.Interactive {
		return w.Free()
	}
	return w.Free() + w.ExtraSlots - min(w.UsedInteractive, w.ExtraSlots)
}

// Client submits jobs.
type Client struct {
	Name      string
	Created   int64
	Allowance                 // in every pool
	Pools     []PoolAllowance // where it differs; sorted

	CacheGroup string // clients with the same group share caches; empty: it shares with nobody
	FirstJob   JobID  // earlier jobs with its name belong to a removed client; 0: there are none

	ReadsCachesOf string       // a client whose caches it may read; empty: none
	Sees          []SharedJobs // the clients that share their jobs with it; sorted
}

// Share is a client's part of a pool.
type Share struct {
	Pool    string
	Client  string
	Next    int64 // fair start time of its next job, if that is in the future
	Waiting int   // jobs in the backlog and in back-off
	Running int

	Returned int64 // total refunds for cancelled jobs that had later jobs charged after them; only differences matter
	Used     int64 // what Next would be if jobs were charged when they start, and corrected when they end

	UrgentSince int64 // start of the fixed hour in which urgent jobs are counted, if they are limited
	Urgents     int64
	Hour        *urgentHour // urgent jobs in the sliding hour; nil: unknown

	batch uint64 // see Pool
}

// Capability is a capability, with only the hash of its secret.
type Capability struct {
	ID      string
	Kind    pb.CapabilityKind
	Client  string
	Pools   []string // sorted; empty: all pools
	Note    string
	Token   Digest
	Created int64
	Revoked int64 // 0: it is valid

	number      uint64
	fromCluster string // the other cluster whose snapshot brought this capability or its creator
}

// Hint records that a worker has built with a cache hint.
type Hint struct {
	Pool   string
	Hint   string
	Worker string
	Used   int64
	Lease  LeaseID // the latest; 0: from before HintLevel
}

// Cost is the measured duration of the builds with one hint, or of one client. With Plain, it
// covers the client's builds without a hint.
type Cost struct {
	Pool     string
	Client   string
	Hint     string
	Plain    bool
	Cached   int64 // moving averages in ms; 0: not measured
	Uncached int64
	Used     int64

	batch uint64 // see Pool
}

// requestKey remembers a submit, even after its job is removed.
type requestKey struct {
	client string
	id     string
	pool   string
	job    JobID
	spec   Digest
	made   int64
}
