//go:build linux

package engines

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/container/fetch"
	"github.com/weirbuild/weir/workerd/internal/container/linux"
	"github.com/weirbuild/weir/workerd/internal/container/runc"
	"github.com/weirbuild/weir/workerd/internal/container/userns"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder"
	"github.com/weirbuild/weir/workerd/internal/kind/obuilder/job"
	"github.com/weirbuild/weir/workerd/internal/kind/sandbox"
	"github.com/weirbuild/weir/workerd/isolation"
)

// resultSyncInterval is how often a worker removes excess results of OBuilder jobs and syncs the
// rest to disk.
const resultSyncInterval = time.Minute

// obuilderEngine holds the flags and the state of the engine for OBuilder and sandbox jobs.
type obuilderEngine struct {
	store      string
	mirrors    []string
	redirects  []string
	minFree    float64
	maxResults int
	runtime    string
	nesting    bool

	engine *linux.Engine
	log    hclog.Logger
}

func (o *obuilderEngine) addFlags(f *pflag.FlagSet) {
	f.StringArrayVar(&o.mirrors, "registry-mirror", nil,
		"mirror to try first for base images, as `REGISTRY=URL`, e.g. docker.io=https://m.example.org; may be repeated")
	f.StringSliceVar(&o.redirects, "allow-redirect-to", nil,
		"private IP addresses or `ranges` to which the registries of base images may redirect, e.g. 10.0.0.7")
	f.StringVar(&o.store, "obuilder-store", linux.Auto,
		"`method` of storing base images and build results: overlay, copy (slow), or auto (overlay if it works)")
	f.Float64Var(&o.minFree, "obuilder-min-free", 10,
		"remove old build results and caches, and start no new jobs, "+
			"while the disk has less than this `percentage` of free space or inodes; 0: never")
	f.IntVar(&o.maxResults, "obuilder-results", 0, "largest `number` of build results to keep; 0: no limit")
	f.StringVar(&o.runtime, "runtime", "runc", "`program` that runs containers: "+
		"runc, or runsc for gVisor, which is safer and slower; a name or a path")
	f.BoolVar(&o.nesting, "nested-namespaces", true,
		"under --isolate, let containers make namespaces of their own, as bubblewrap and opam do; false is safer")
}

func (o *obuilderEngine) checkFlags(protections *isolation.Config) error {
	var errs []error
	if _, err := exec.LookPath(o.runtime); err != nil && o.runtime != "runc" {
		errs = append(errs, fmt.Errorf("--runtime %q is not an installed program: "+
			"give runc, or runsc for gVisor (apt-get install runsc)", o.runtime))
	}
	if !o.nesting && (!protections.Wants(isolation.Seccomp) || runc.IsGVisor(o.runtime)) {
		errs = append(errs, errors.New("--nested-namespaces=false is part of the protection seccomp: "+
			"it needs --isolate with that protection, and runc"))
	}
	if ids := protections.JobUIDs; ids.First <= userns.LastID && ids.Last >= userns.FirstID {
		errs = append(errs, fmt.Errorf("--job-uids %s: containers use the ids %d-%d: choose others", &ids, userns.FirstID, userns.LastID))
	}
	for _, text := range o.mirrors {
		_, err := fetch.ParseMirror(text)
		errs = append(errs, err)
	}
	_, err := fetch.ParseRedirectTargets(o.redirects)
	return errors.Join(append(errs, err)...)
}

// adjustContainerProtections turns off the container protections that do not work with the chosen
// runtime or the work directory.
func (es *Engines) adjustContainerProtections(env workerd.Env) {
	if runc.IsGVisor(es.obuilder.runtime) {
		delete(es.protections, isolation.UserNamespace)
		delete(es.protections, isolation.Seccomp)
		es.hasGVisor = true
	}
	if !es.protections[isolation.UserNamespace] {
		return
	}
	if err := userns.Probe(env.WorkDir); err != nil {
		env.Logger.Warn("a protection of --isolate is off", "protection", isolation.UserNamespace, "why", err)
		es.whyOff[isolation.UserNamespace] = err
		delete(es.protections, isolation.UserNamespace)
	}
}

// openContainers opens the engine for OBuilder and sandbox jobs.
func (es *Engines) openContainers(env workerd.Env) error {
	o := &es.obuilder
	if o.engine != nil {
		return nil
	}
	o.log = env.Logger.Named("obuilder")
	c := linux.Config{Dir: filepath.Join(env.StateDir, "obuilder"), Store: o.store, FastSync: true, Scoped: true, Metrics: env.Registerer,
		Limits: es.limits, Trash: env.Trash, Runtime: o.runtime, LoginClients: es.cfg.RegistryClients,
		MakesRoom: o.minFree > 0, Log: o.log,
		Protections: runc.Protections{
			UserNamespace: es.protections[isolation.UserNamespace],
			Seccomp:       es.protections[isolation.Seccomp],
			ForbidNesting: !o.nesting,
		}}
	for _, text := range o.mirrors {
		m, err := fetch.ParseMirror(text)
		if err != nil {
			return err
		}
		c.Mirrors = append(c.Mirrors, m)
	}
	var err error
	if c.Redirects, err = fetch.ParseRedirectTargets(o.redirects); err != nil {
		return err
	}
	if o.engine, err = linux.Open(context.Background(), c); err != nil {
		return err
	}
	es.closers = append(es.closers, o.close)
	es.maintenanceLoops = append(es.maintenanceLoops, o.runMaintenance)
	if o.engine.Overlay() {
		env.Feature("overlayfs")
	}
	if runc.IsGVisor(o.runtime) {
		env.Feature("isolate/gvisor")
	}
	if o.minFree > 0 {
		env.AddCache(diskspace.Cache{Name: "results of OBuilder jobs", Dir: o.engine.Dir(), FreePercent: o.minFree, Prune: o.pruneResults})
	}
	if o.engine.FallbackReason != nil {
		o.log.Warn("each step of an OBuilder job copies its base", "why", o.engine.FallbackReason)
	}
	o.announcePlatforms(env)
	return o.engine.CheckPlatform(platform.Name(es.cfg.Platform))
}

// announcePlatforms tells the worker which platforms its containers can run as.
func (o *obuilderEngine) announcePlatforms(env workerd.Env) {
	if err := o.engine.PlatformsErr; err != nil {
		o.log.Warn("this worker may get no jobs for other platforms until it restarts", "error", err)
	}
	o.log.Info("containers can run as", "platforms", o.engine.Platforms)
	if env.AddPlatform != nil {
		for _, name := range o.engine.Platforms {
			env.AddPlatform(string(name))
		}
	}
}

// openOBuilder makes the executor of OBuilder jobs.
func (es *Engines) openOBuilder(env workerd.Env) (Executors, error) {
	if err := es.openContainers(env); err != nil {
		return nil, err
	}
	e, err := job.New(job.Config{
		Settings:         es.jobDirs(env, filepath.Join(env.WorkDir, "obuilder"), es.obuilder.log),
		Builder:          obuilder.Builder{Engine: es.obuilder.engine.Engine},
		Networks:         es.networks.policy,
		Grace:            es.cfg.Grace,
		KeepsLargeCaches: es.obuilder.minFree == 0,
	})
	if err != nil {
		return nil, err
	}
	es.maintenanceLoops = append(es.maintenanceLoops, e.KeepCheckouts)
	if env.AddSpare != nil {
		env.AddSpare(e.SpareCheckouts())
	}
	return Executors{"obuilder": e}, nil
}

// openSandbox makes the executor of commands in base images.
func (es *Engines) openSandbox(env workerd.Env) (Executors, error) {
	mounts, err := es.openHostMounts(env)
	if err != nil {
		return nil, err
	}
	if err := es.openContainers(env); err != nil {
		return nil, err
	}
	var whyNoTerminals error
	if runc.IsGVisor(es.obuilder.runtime) {
		whyNoTerminals = runc.ErrNoTerminals
	}
	e, err := sandbox.New(sandbox.Config{
		Settings:       es.jobDirs(env, filepath.Join(env.WorkDir, "sandbox"), env.Logger.Named("sandbox")),
		Engine:         es.obuilder.engine,
		Grace:          es.cfg.Grace,
		Networks:       es.networks.policy,
		ServiceTimeout: es.networks.serviceTimeout,
		WhyNoTerminals: whyNoTerminals,
		HostMounts:     mounts,
	})
	return Executors{"sandbox": e}, err
}

// pruneResults removes results that were not used for the given time, until there is enough space.
func (o *obuilderEngine) pruneResults(ctx context.Context, unused time.Duration, enough func() bool) error {
	_, err := o.engine.PruneUntil(ctx, enough, time.Now().Add(-unused))
	return err
}

// runMaintenance removes excess results and syncs the others until ctx ends.
func (o *obuilderEngine) runMaintenance(ctx context.Context) {
	tick := time.Tick(resultSyncInterval)
	for {
		var err error
		if excess := o.engine.Count() - o.maxResults; o.maxResults > 0 && excess > 0 {
			_, err = o.engine.Prune(ctx, time.Now(), excess)
		}
		if err = errors.Join(err, o.engine.Sync()); err != nil && ctx.Err() == nil {
			o.log.Warn("could not prune or sync the results of OBuilder jobs", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

func (o *obuilderEngine) close() {
	if err := o.engine.Close(); err != nil {
		o.log.Warn("could not close the engine of OBuilder jobs", "error", err)
	}
}
