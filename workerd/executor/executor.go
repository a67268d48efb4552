package executor

import (
	"context"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
)

// Task is one attempt at one job.
type Task struct {
	Lease   uint64 // never repeats in the life of a cluster
	Job     string // the job's printed id
	Attempt int    // from 1
	Pool    string
	Client  string // the job's owner; empty: the cluster did not say
	Spec    *pb.JobSpec

	TimeLimit time.Duration // of this attempt, the pool's default filled in; 0: none
	LogLimit  int64         // bytes of output kept; 0: DefaultLogLimit

	// MemoryReserved is true if the cluster has set aside all the memory that the job and its services ask for.
	MemoryReserved bool
	// Warnings follow the first line of the log, and are shown on the console.
	Warnings []string

	// CacheScope says whose caches the build may use: builds with equal scopes share what
	// a build can write to. Empty: the cluster did not say, or there is none.
	CacheScope string

	// HasWorkerLogins is true if the worker limits its registry logins to some clients, and this job's is one.
	HasWorkerLogins bool

	// Files has the job's uploaded source, inputs and caches, and stores its artifacts. Nil: it has none.
	Files *jobfiles.Attempt

	Secrets map[string][]byte // by id; in no log, file on a disk, argument or variable
	// GitCredentials are the job's own, for the checkout alone; nil: it has none. See SetSecrets.
	GitCredentials []byte

	// Kill, once closed, ends every grace period: what is still alive is killed
	// at once. It matters only after the context is done; nil never does.
	Kill <-chan struct{}

	// Console connects the command to its user. Nil: the command has no input, and its output goes
	// to the log. Otherwise its streams go only to the console; weir's own lines still go to the log.
	Console *Console
	// Guests brings second processes to start beside the command; nil: there are none. The executor
	// receives from it only while the command runs, and some kinds of job never do, so a sender must
	// also watch for the end of the attempt.
	Guests <-chan Guest

	// CheckWorker has the operator's health command run, and returns an error if that shows that the worker is
	// broken. The command runs even if ctx has ended. Nil: there is none.
	CheckWorker func(ctx context.Context) error
	// Disks tells whether the build has failed on a full disk, and makes room; nil: nobody does.
	Disks *diskspace.Watch
	// MayRepeat is true if the job's pool would allow it another attempt.
	MayRepeat bool
	// EarlierFailure says which earlier attempt has failed through its worker's fault, and why; empty: none.
	EarlierFailure string

	CacheLeft func(name string) // called by LeaveCache; may be nil

	collect func(jobfiles.Tree) // see CollectArtifacts
}

// Executor runs attempts. One value serves many attempts at the same time.
type Executor interface {
	// Run blocks until the attempt ends and none of its processes is left. out
	// gets the log as it comes, in order, one Write at a time.
	//
	// A nil error comes with the outcome of the build, even a failed one. An error
	// means that the worker could not run the build. When ctx is done the attempt is
	// stopped, and Run returns the result of Ended(ctx).
	Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error)
}

// Framed is an executor that writes the first and the last line of the log itself.
type Framed interface {
	Executor
	Framed()
}

// Standard wraps next in the layers that every kind of job has: the log begins with
// the worker's name and ends with the outcome, run time and log size are limited, artifacts are
// stored, the worker takes the blame where it is due, and neither the log nor the outcome shows a secret of the job.
func Standard(next Executor, worker string) Executor {
	// Masked is the innermost layer, so that no secret is split by the layers that cut
	// the log or insert lines into it.
	limited := WithFiles(BlameWorker(Timed(Limited(Masked(Echoed(scanned{next}))))))
	if _, ok := next.(Framed); ok {
		return limited
	}
	return Logged(limited, worker)
}

// Refuse returns an executor that runs nothing: every attempt ends with the outcome.
func Refuse(o *pb.Outcome) Executor { return refuse{o} }

type refuse struct{ outcome *pb.Outcome }

func (e refuse) Run(context.Context, Task, io.Writer) (*pb.Outcome, error) { return e.outcome, nil }
