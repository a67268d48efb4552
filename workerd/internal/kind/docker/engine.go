//go:build linux

package docker

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
)

// Engine builds images.
type Engine interface {
	// Ping returns an *outage.Error if the engine does not answer.
	Ping(ctx context.Context) error
	// Build builds the image of a request and writes the output of its steps to out as they run. A *jobfault.Failure
	// is the build's fault, a *TransientError may go away on a retry, and any other error is the machine's
	// fault. When ctx is done, the build is stopped. For BuildKit, the context's files get new times.
	Build(ctx context.Context, r Request, out io.Writer) error
	// Push pushes the image under one of the job's names unless Build has done so, and returns its
	// digest in the registry.
	Push(ctx context.Context, r Request, to string, out io.Writer) (digest string, err error)
	// PushesInBuild reports whether Build pushes images and caches, with the same logins as it pulls.
	PushesInBuild() bool
	// SharesContexts reports whether Build honours Request.SharedContext.
	SharesContexts() bool
	// PruneSharedContexts removes the engine's copies of shared contexts that are not in use, and reports whether it had any.
	PruneSharedContexts(ctx context.Context) (hasFound bool, err error)
	// PlanRemoval returns a function that removes the image that Build made, if there is one. It needs none of the
	// request's directories. Caches for later builds stay, unless the request has DiscardCache.
	PlanRemoval(r Request) func(context.Context) error
	// Prune removes caches that no build uses now and that were unused for the given time.
	Prune(ctx context.Context, unused time.Duration) error
	// PruneCommand returns the command with which an operator removes all caches.
	PruneCommand() string
	// Size returns the approximate size of the caches in bytes.
	Size(ctx context.Context) (int64, error)
	// Dir returns a directory on the disk that holds the caches; "" if it is unknown or on
	// another machine.
	Dir() string
}

// Request is one build.
type Request struct {
	container.Options
	Context      string // a directory that only the worker can reach
	Dockerfile   string // a file, in the context or not
	Job          *pb.DockerJob
	Logins       *logins.Set         // the job's own
	MaskedValues [][]byte            // values that must not appear in anything kept of the build
	Sources      string              // identifies the context and the build arguments; see describeSources
	OnBaseImage  func(image string)  // called with each base image, NAME@DIGEST, if the engine knows it; may be nil
	OnPush       func()              // called when a push begins; may be nil
	BeginPull    func() (end func()) // called when the engine begins to resolve or pull a base image; may be nil
	Scratch      string              // a private directory of the build
	Secrets      []string            // ids of the secrets that steps may use
	SecretDir    string              // a private directory in memory with a file for each secret; "": no secrets
	Passed       []string            // variables of the worker, NAME=VALUE, that steps may use like secrets

	StageFile     string               // if set, Build also writes the files of the built stage to this tar file in Scratch
	Artifacts     []string             // the patterns of the files that are needed from StageFile
	OnStageExtras func(names []string) // called with the names that the engine has added to StageFile; may be nil

	// UploadTime returns the time that an uploaded file of the context had on the client. If it is nil, all files get one time.
	UploadTime func(name string) (nanoseconds int64, isUploaded bool)

	// SharedContext is the name of a context that other builds use too; "": none. Its files have their times, and must not change.
	SharedContext string

	CacheScope string          // step results and cache mounts are shared only with builds of this scope
	Logged     map[string]bool // what earlier tries of this build have logged; nil: there is only one try

	UsesProxy    bool                       // the engine's client fetches tokens through the worker's proxy
	OnCacheError func(image, reason string) // called if the import of a cache fails; may be nil

	CgroupParent string // the cgroup for the steps; "": the engine's own
	DiscardCache bool   // no later build can use this build's cache

	Grace func(cause error) time.Duration // the time between SIGTERM and SIGKILL
	Kill  <-chan struct{}

	loginPrecedence logins.Precedence // between Logins and the worker's, in the build

	guard        *runGuard     // nil unless the job is to run at most once
	stepScope    string        // if set, it takes the place of CacheScope for the results of steps; see isolateSteps
	contextFiles []contextFile // the context as it was before the first try; nil: listContext reads it
	overlap      *overlap      // has other jobs' secrets, which the output of steps must not show; may be nil
}

// ConfigDir is the private configuration directory of docker programs.
func (r Request) ConfigDir() string {
	if r.SecretDir != "" {
		// cannot collide with a secret, since no secret's id begins with a dot
		return filepath.Join(r.SecretDir, ".config")
	}
	return filepath.Join(r.Scratch, "config")
}

// pingWithTimeout runs a query that an engine can answer at once, and returns an *outage.Error if it fails
// or times out.
func pingWithTimeout(ctx context.Context, engine string, ask func(context.Context) error) error {
	err := outage.CallWithin(ctx, engine, pingTimeout, ask)
	if _, late := errors.AsType[*outage.Error](err); err == nil || late {
		return err
	}
	return &outage.Error{Service: engine, Err: err}
}

// pingTimeout is how long an engine may take to answer. An idle engine takes less than a second.
const pingTimeout = 20 * time.Second

// cacheTimeout is how long an engine may take to measure or prune its cache.
const cacheTimeout = 10 * time.Minute
