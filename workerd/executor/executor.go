package executor

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/verdict"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobfiles"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/jobtree"
)

// Task is one attempt at one job.
type Task struct {
	Lease   uint64 // never repeats in the life of a cluster
	Job     string // the job's printed id
	Attempt int    // from 1
	Pool    string
	Client  string // the job's owner; empty: the cluster did not say
	Spec    *pb.JobSpec

	TimeLimit time.Duration // of this attempt, with the pool's default already applied; 0: none
	LogLimit  int64         // bytes of output kept; 0: DefaultLogLimit

	// MemoryReserved is true if the cluster has set aside all the memory that the job and its services ask for.
	MemoryReserved bool
	// Warnings follow the first line of the log, and are shown on the console.
	Warnings []string

	// CacheScope says whose caches the build may use. Builds with the same scope share the caches
	// that builds can write to. It is empty if the job has no scope or the cluster did not send it.
	CacheScope string

	// IsFromGateway is true if a gateway for OCluster has submitted the job.
	IsFromGateway bool

	// DefaultPlatform is the worker's --platform, or "".
	DefaultPlatform string

	// HasWorkerLogins is true if the worker limits its registry logins to some clients, and this
	// job's client is among them.
	HasWorkerLogins bool

	// Files provides the job's uploaded source, inputs and caches, and stores its artifacts. It is
	// nil if the job has none of these.
	Files *jobfiles.Attempt

	Secrets map[string][]byte // by id; never put them in a log, a file on disk or an argument; for variables, see SecretVariables
	// GitCredentials are the job's own git credentials, or nil. They are used only for the
	// checkout: see SetSecrets.
	GitCredentials []byte

	// Kill is closed to end every grace period, so that all remaining processes are killed at once.
	// It has an effect only after the attempt's context is done. It may be nil.
	Kill <-chan struct{}

	// Console connects the command to its user. Nil: the command has no input, and its output goes
	// to the log. Otherwise its streams go only to the console; weir's own lines still go to the log.
	Console *Console
	// Guests delivers additional processes to start beside the command, or is nil. The executor
	// receives from it only while the command runs, and some kinds of job never do, so a sender
	// must also watch for the end of the attempt.
	Guests <-chan Guest

	// CheckWorker runs the operator's health command, and returns an error if the command finds the
	// worker broken. The command runs even if ctx has ended. CheckWorker is nil if the worker has
	// no health command.
	CheckWorker func(ctx context.Context) error
	// IsMachineStopping reports whether the machine has begun to shut down. It may be nil.
	IsMachineStopping func() bool
	// Disks tells whether a full disk has made the build fail, and frees space. It may be nil.
	Disks *diskspace.Watch
	// MayRepeat is true if the job's pool allows the job another attempt.
	MayRepeat bool
	// EarlierFailure describes an earlier attempt that failed because of its worker, and why. It is
	// empty if there was no such attempt.
	EarlierFailure string

	CacheLeft func(name string) // called by LeaveCache; may be nil
	// OnBuildEnd is called once none of the build's processes is left, before the worker's health is
	// checked and the artifacts are stored. It may be nil.
	OnBuildEnd func()
	// Progress records whether the command has started. It may be nil.
	Progress *Progress
	// OnExit is called by ReportExit, and returns once the outcome is on disk. Only its first call
	// counts. It may be nil.
	OnExit func(*pb.Outcome)
	// Facts gets what the executor and the layers of Standard find out about the attempt. Standard sets it if it is nil.
	Facts *verdict.Facts

	collect func(jobtree.Tree) // implements CollectArtifacts; nil: the job has no files to store
}

// Executor runs attempts. One value serves many attempts at the same time.
type Executor interface {
	// Run blocks until the attempt ends and none of its processes is left. out
	// gets the log as it comes, in order, one Write at a time.
	//
	// A nil error comes with the outcome of the build, even a failed one. An error
	// means that the worker could not run the build. When ctx is done the attempt is
	// stopped, and Run returns the result of Ended(ctx).
	//
	// Run never replaces its command's success. It records what spoils one in t.Facts.Flaws,
	// from which Standard makes the attempt's result.
	Run(ctx context.Context, t Task, out io.Writer) (*pb.Outcome, error)
}

// Framed is an executor that writes the first and the last line of the log itself.
type Framed interface {
	Executor
	Framed()
}

// Standard wraps next in the layers that every kind of job has. They begin the log with the
// worker's name and end it with the outcome, limit run time and log size, and store artifacts. They
// also turn failures that the worker caused into errors (see package verdict), and mask the job's
// secrets in the log and the outcome.
func Standard(next Executor, worker string) Executor {
	// Masked lies inside the layers that cut the log or insert lines into it. Otherwise they could
	// split a secret before it is masked.
	limited := judged{Timed(Limited(Masked(Echoed(scanned{next}))))}
	if _, ok := next.(Framed); ok {
		return limited
	}
	return Logged(limited, worker)
}

// Refuse returns an executor that runs nothing: every attempt ends with the outcome.
func Refuse(o *pb.Outcome) Executor { return refuse{o} }

type refuse struct{ outcome *pb.Outcome }

func (e refuse) Run(_ context.Context, t Task, _ io.Writer) (*pb.Outcome, error) {
	t.Progress.ReportPreparing()
	return e.outcome, nil
}

// Platform returns the platform of a container or an OBuilder spec; "" if no flag has chosen one.
func (t Task) Platform() string { return cmp.Or(t.Spec.GetPlatform(), t.DefaultPlatform) }
