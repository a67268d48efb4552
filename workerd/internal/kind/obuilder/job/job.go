//go:build linux

package job

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/weirbuild/weir/internal/obuilder/spec"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/executor"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/internal/container"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/container/privatenet"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
)

// Builder builds specs, like obuilder.Builder.
type Builder interface {
	Build(ctx context.Context, r obuilder.Request, out io.Writer) (string, error)
	Has(id string) bool
	Healthcheck(ctx context.Context) error
}

// Config configures an Executor.
type Config struct {
	jobdir.Settings
	Builder  Builder
	Networks privatenet.Policy
	Grace    time.Duration // between SIGTERM and SIGKILL
	// KeepsLargeCaches forbids removing the caches of a build that has failed on a full disk.
	KeepsLargeCaches bool
}

// Executor runs OBuilder jobs.
type Executor struct {
	area      *jobdir.Area
	checkouts *checkouts
	builder   Builder
	networks  privatenet.Policy
	grace     time.Duration

	keepsLargeCaches bool
}

var _ executor.Checked = (*Executor)(nil)

// New creates the work directory, and removes what an earlier worker left in it.
func New(c Config) (*Executor, error) {
	area, err := jobdir.Open(c.Settings, jobdir.BuildContext)
	shared := &checkouts{area: area, byKey: map[string]*sharedCheckout{}}
	return &Executor{
		area:             area,
		checkouts:        shared,
		builder:          c.Builder,
		networks:         c.Networks,
		grace:            c.Grace,
		keepsLargeCaches: c.KeepsLargeCaches,
	}, err
}

// KeepCheckouts keeps each checkout for a while after its last job, for later jobs of the same commits, until ctx ends.
func (e *Executor) KeepCheckouts(ctx context.Context) { e.checkouts.expireIdle(ctx) }

// SpareCheckouts returns the checkouts that no job needs, for the disk pruner.
func (e *Executor) SpareCheckouts() diskspace.Spare {
	return diskspace.Spare{Dir: e.area.WorkDir, MinFree: dirstore.BranchMinFree, Prune: e.checkouts.pruneIdle, EarnsNoRepeat: true}
}

// HasCache implements executor.Cacher: jobs leave the results of their steps. The last result is pruned
// first, so if it exists, all do.
func (e *Executor) HasCache(id string) bool { return e.builder.Has(id) }

// MissingFeatures implements executor.Lacking.
func (e *Executor) MissingFeatures() executor.Missing {
	missing := executor.Missing{}
	missing.Add(jobkind.PrivateNetwork|jobkind.Services, e.networks.Unavailable)
	return missing
}

// Healthcheck implements executor.Checked.
func (e *Executor) Healthcheck(ctx context.Context) error { return e.builder.Healthcheck(ctx) }

// Run implements executor.Executor. It builds the job's spec, and the outcome's output is the id of the
// result. An invalid spec or invalid logins fail the job before anything is fetched.
func (e *Executor) Run(ctx context.Context, t executor.Task, out io.Writer) (*pb.Outcome, error) {
	job := t.Spec.GetObuilder()
	if job == nil {
		return nil, errors.New("run an OBuilder job: this job is of another kind")
	}
	s, err := spec.Parse(job.GetSpec())
	if err != nil {
		return executor.Failed("the spec is invalid: %s", err), nil
	}
	own, err := logins.Of(t.Secrets)
	if err != nil {
		return executor.Failed("%s", err), nil
	}
	var bases []string
	r := obuilder.Request{
		Spec:        s,
		Passed:      e.area.Passed,
		Secrets:     t.Secrets,
		Logins:      own.WithWorkerLogins(t.HasWorkerLogins),
		Scope:       t.CacheScope,
		Options:     container.OptionsOf(t.Spec, t.MemoryReserved),
		Files:       t.Files,
		Networks:    e.networks,
		Grace:       func(cause error) time.Duration { return executor.Grace(cause, e.grace) },
		Kill:        t.Kill,
		OnBaseImage: func(image string) { bases = append(bases, image) },
	}
	r.Platform = platform.Name(t.Platform())
	if !e.keepsLargeCaches {
		r.Disks = t.Disks
	}
	var hasRunCommand atomic.Bool
	r.OnCommandEnd = func() { hasRunCommand.Store(true) }
	r.OnRunStep = t.Progress.ReportStart
	if t.WantsArtifacts() {
		r.OnSuccess = func(id string) { t.ReportExit(executor.Succeeded(id, bases)) }
		r.Collect = t.CollectArtifacts
	}
	source := &buildContext{checkouts: e.checkouts}
	defer source.Release()
	return e.area.Run(ctx, t, out, func(a *jobdir.Attempt) (*pb.Outcome, error) {
		source.attempt = a
		if err := source.prepareRequest(ctx, &r, out); err != nil {
			return nil, err
		}
		id, err := e.builder.Build(ctx, r, out)
		if id != "" {
			t.LeaveCache(id)
		}
		_, isFailure := errors.AsType[*jobfault.Failure](err)
		isWorkerError := err != nil && !isFailure && ctx.Err() == nil
		if isWorkerError && hasRunCommand.Load() && !isOutageBetweenSteps(err) {
			t.Progress.ReportStopAfterStep()
		}
		if err != nil {
			return nil, err
		}
		return executor.Succeeded(id, bases), nil
	})
}

// isOutageBetweenSteps reports whether a build has stopped because a service that its next step needs,
// such as a registry, is unavailable. The earlier steps are complete, and the job may be tried again.
func isOutageBetweenSteps(err error) bool {
	_, isOutage := errors.AsType[*outage.Error](err)
	_, isInStep := errors.AsType[*container.CleanupError](err) // a runtime that hangs counts as an outage too
	return isOutage && !isInStep
}
