//go:build linux

package engines

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/container/logins"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/kind/docker"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
)

// dockerEngine holds the flags and the state of the engine that builds Dockerfiles.
type dockerEngine struct {
	kind         string // empty: Dockerfiles are not allowed
	addr         string
	root         string
	minFree      float64
	maxCacheSize bytesize.Size
	allowPush    []string
	limits       cgroup.Limits

	executor *docker.Executor
	log      hclog.Logger
}

// cacheSizeCheckInterval is how often the size of the engine's cache is checked, which can take
// seconds.
const cacheSizeCheckInterval = 10 * time.Minute

func (d *dockerEngine) addFlags(f *pflag.FlagSet) {
	f.StringVar(&d.kind, "docker", "",
		"build Dockerfiles with this `engine`: "+
			"buildkit (needs buildctl), docker (needs the docker command), or auto (the first that answers)")
	f.StringVar(&d.addr, "buildkit-addr", docker.DefaultBuildkitAddr, "`address` of buildkitd, for --docker=buildkit")
	f.StringVar(&d.root, "buildkit-root", docker.DefaultBuildkitRoot, "`directory` in which that buildkitd keeps its cache (its --root)")
	f.StringArrayVar(&d.allowPush, "allow-push", nil,
		"let jobs push images and caches to this `repository` and those below it, e.g. registry.example.org/team; may be repeated")
	f.Float64Var(&d.limits.CPUs, "dockerfile-cpus", 0, "`CPUs` that all Dockerfile builds may use together; 0: all")
	f.Var((*bytesize.Size)(&d.limits.Memory), "dockerfile-memory", "memory `size` that all Dockerfile builds may use together; 0: all")
	f.Int64Var(&d.limits.PIDs, "dockerfile-pids", 0, "`number` of processes that all Dockerfile builds may have together; 0: no limit")
	f.Var(&d.maxCacheSize, "dockerfile-cache-size", "largest `size` of the build cache; "+
		"beyond it, the least recently used parts are removed; 0: no limit")
	f.Float64Var(&d.minFree, "dockerfile-min-free", 10,
		"remove old build cache, and start no new jobs, "+
			"while the engine's disk has less than this `percentage` of free space or inodes; 0: never")
}

func (d *dockerEngine) checkFlags() error {
	err := docker.CheckPush(d.allowPush)
	if d.kind != "" {
		err = errors.Join(err, docker.EngineConfig{
			Kind: d.kind,
		}.Validate())
	}
	return err
}

// openDocker makes the executor of Docker jobs.
func (es *Engines) openDocker(env workerd.Env) (Executors, error) {
	log := env.Logger.Named("docker")
	dir := filepath.Join(env.StateDir, "docker")
	engine, what, err := docker.Open(context.Background(), docker.EngineConfig{Kind: es.docker.kind, BuildkitAddr: es.docker.addr, BuildkitRoot: es.docker.root,
		Dir: dir, Runner: es.runner, Limits: es.docker.limits})
	if err != nil {
		return nil, err
	}
	log.Info("Dockerfile builds are enabled", "engine", what)
	if docker.MayHaveOldCache(env.StateDir, env.HasServed) {
		log.Warn(docker.OldCacheWarning, "command", engine.PruneCommand())
	}
	if docker.SharesHostNetwork(context.Background(), engine) {
		es.engineGaps = append(es.engineGaps, "the steps of Dockerfiles have the host's network")
		log.Warn(docker.HostNetworkWarning)
	}
	work := filepath.Join(env.WorkDir, "docker")
	dirs := es.jobDirs(env, work, log)
	dirs.Secrets = es.openSecrets(work, log)
	e, err := docker.New(docker.Config{
		Settings:         dirs,
		Engine:           engine,
		AllowPush:        es.docker.allowPush,
		Grace:            es.cfg.Grace,
		Metrics:          docker.NewMetrics(env.Registerer),
		CacheKey:         es.cfg.CacheKey(),
		WorkerLoginDir:   logins.WorkerDir(),
		AreLoginsLimited: !es.cfg.RegistryClients.NamesAll(),
	})
	if err != nil {
		return nil, err
	}
	es.docker.executor = e
	es.docker.log = log
	switch dir := engine.Dir(); {
	case es.docker.minFree <= 0:
	case dir == "":
		log.Warn("the engine's cache is not pruned when its disk runs short: it is on another machine, or --buildkit-root is missing")
	default:
		if docker.IsDirGuessed(engine) {
			log.Warn(docker.GuessedDirWarning, "dir", dir)
		}
		env.AddCache(diskspace.Cache{Name: "the cache of " + what, Dir: dir, FreePercent: es.docker.minFree, Prune: e.Prune})
	}
	es.maintenanceLoops = append(es.maintenanceLoops, es.docker.runMaintenance)
	return Executors{"docker": e}, nil
}

// runMaintenance keeps the engine's cache within its size, cleans up after jobs and watches the engine until ctx ends.
func (d *dockerEngine) runMaintenance(ctx context.Context) {
	var background sync.WaitGroup
	defer background.Wait()
	background.Go(func() { d.executor.Watch(ctx) })
	background.Go(func() { d.executor.RemoveImages(ctx) })
	background.Go(func() { d.executor.RemoveSharedContexts(ctx) })
	if d.maxCacheSize > 0 {
		d.enforceCacheSize(ctx)
	}
}

// enforceCacheSize keeps the engine's cache within its size until ctx ends.
func (d *dockerEngine) enforceCacheSize(ctx context.Context) {
	tick := time.NewTicker(cacheSizeCheckInterval)
	defer tick.Stop()
	for {
		if err := d.executor.Shrink(ctx, int64(d.maxCacheSize)); err != nil && ctx.Err() == nil {
			d.log.Warn("could not shrink the engine's cache", "error", err)
		}
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
	}
}
