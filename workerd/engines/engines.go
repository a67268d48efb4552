package engines

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/internal/dirs/secretdir"
	"github.com/weirbuild/weir/workerd/internal/diskspace"
	"github.com/weirbuild/weir/workerd/internal/git"
	"github.com/weirbuild/weir/workerd/internal/jobdir"
	"github.com/weirbuild/weir/workerd/internal/kind/command"
	"github.com/weirbuild/weir/workerd/internal/process/cgroup"
	"github.com/weirbuild/weir/workerd/internal/process/oomscore"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/supervise"
)

// Engines holds the runners, caches and engines that a worker needs to run jobs.
type Engines struct {
	cfg     workerd.Config
	flags   map[*Kind][]*pflag.Flag // each kind's flags; the first one allows the kind
	flagSet *pflag.FlagSet          // all flags of the worker
	limits  cgroup.Limits           // resource limits of each command or step
	memory  bytesize.Size           // for all jobs together; 0: the machine decides
	custom  []string                // KIND=PATH

	teams       bool // --teams
	networks    networks
	isolation   isolation.Config
	protections isolation.Set    // the protections that are on; set before any kind of job is opened
	whyOff      map[string]error // why each requested protection does not work, by its name
	hasGVisor   bool             // gVisor is the runtime, and replaces the other protections of containers
	engineGaps  []string         // ways in which the Dockerfile engine fails to isolate clients

	jobUser  *supervise.User // nil: jobs run as the worker's user
	runner   *supervise.Runner
	source   *git.Source
	commands *command.Executor // nil: no jobs run on the host
	containerEngines
	log hclog.Logger

	maintenanceLoops []func(context.Context) // each runs until its context ends
	closers          []func()                // in the order in which things were opened
}

// New adds the flags of all kinds of job to f, and returns the Engines that they configure.
func New(f *pflag.FlagSet) *Engines {
	x := &Engines{flags: map[*Kind][]*pflag.Flag{}, flagSet: f}
	f.Var(&x.memory, "memory",
		"memory `size` for all jobs together; a job's --memory takes its part of the slots (default: "+
			"the machine's or the cgroup's, less a reserve)")
	f.Float64Var(&x.limits.CPUs, "step-cpus", 0, "`CPUs` that a command, or a step of an OBuilder job, may use (root only); 0: all")
	f.Var((*bytesize.Size)(&x.limits.Memory), "step-memory", "memory `size` that a command or step may use (root only); 0: all")
	f.Int64Var(&x.limits.PIDs, "step-pids", defaultPIDs,
		"`number` of processes and threads that a command or step may have at a time (root only)")
	f.BoolVar(&x.teams, "teams", false, teamsHelp)
	x.isolation.AddFlags(f)
	x.networks.addFlags(f)
	for _, k := range Kinds {
		own := pflag.NewFlagSet("", pflag.ContinueOnError)
		own.SortFlags = false
		k.flags(x, own)
		own.VisitAll(func(f *pflag.Flag) { x.flags[k] = append(x.flags[k], f) })
		f.AddFlagSet(own)
	}
	addSystemFlags(f)
	return x
}

// Sections groups the flags for the help text. allow names the flags that enable a kind of job.
// titlesAndFlags alternates between a heading and the names of the flags below it. Names are
// separated by spaces.
func (es *Engines) Sections() (allow string, titlesAndFlags []string) {
	for _, k := range Kinds {
		allow += " " + es.flags[k][0].Name
		if k.Section != "" {
			rest := ""
			for _, f := range es.flags[k][1:] {
				rest += " " + f.Name
			}
			titlesAndFlags = append(titlesAndFlags, k.Section, rest)
		}
	}
	return allow, titlesAndFlags
}

// allowedKinds lists the kinds of job that the flags allow.
func (es *Engines) allowedKinds() (kinds []*Kind) {
	for _, k := range Kinds {
		if f := es.flags[k][0]; f.Value.String() != f.DefValue {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// Labels lists the labels, as NAME=VALUE, that the worker has for the kinds that it runs.
func (es *Engines) Labels() (labels []string) {
	for _, k := range es.allowedKinds() {
		if k.Label != "" {
			labels = append(labels, k.Label+"=yes")
		}
	}
	return labels
}

// Check reports all problems with the flags, before anything is opened.
func (es *Engines) Check(cfg workerd.Config) error {
	es.cfg = cfg
	errs := []error{es.checkSystemFlags(), es.checkMemoryFlag()}
	if len(es.allowedKinds()) == 0 {
		var flags []string
		for _, k := range Kinds {
			flags = append(flags, "--"+es.flags[k][0].Name)
		}
		last := len(flags) - 1
		errs = append(errs, fmt.Errorf("this worker may not run any jobs: give %s or %s", strings.Join(flags[:last], ", "), flags[last]))
	}
	for _, k := range es.allowedKinds() {
		if slices.Contains(k.Needs, "root") && os.Geteuid() != 0 {
			errs = append(errs, fmt.Errorf("--%s needs mounts and containers: run the worker as root", es.flags[k][0].Name))
		}
	}
	if cfg.Platform != "" && !slices.ContainsFunc(es.allowedKinds(), func(k *Kind) bool { return slices.Contains(containerKinds, k) }) {
		errs = append(errs, errors.New("--platform has no effect on jobs on the host: "+
			"leave it out, or give --allow-sandbox, --allow-obuilder or --docker"))
	}
	if maxCustom := jobkind.MaxKinds - len(Kinds) + 1; len(es.custom) > maxCustom {
		errs = append(errs, fmt.Errorf("--custom is given %d times: give it at most %d times", len(es.custom), maxCustom))
	}
	errs = append(errs, es.isolation.Check(cfg.AllSlots(), cfg.Labels), es.networks.checkFlags())
	if cfg.JobUser != "" {
		_, err := supervise.LookupUser(cfg.JobUser)
		errs = append(errs, err)
	}
	for _, k := range Kinds {
		if k.check != nil {
			errs = append(errs, k.check(es))
		}
	}
	return errors.Join(errs...)
}

// Build implements workerd.Build. It opens what all kinds of job share, such as the supervisors and the git
// clones, and then the executors of each allowed kind.
func (es *Engines) Build(env workerd.Env) (Executors, error) {
	ctx := context.Background()
	es.log = env.Logger
	es.closers = append(es.closers, oomscore.Protect())
	if env.ReportResources != nil {
		env.ReportResources(es.findResources())
	}
	if err := es.claimDirectories(env); err != nil {
		return nil, err
	}
	if es.cfg.JobUser != "" {
		var err error
		if es.jobUser, err = supervise.LookupUser(es.cfg.JobUser); err != nil {
			return nil, err
		}
	}
	var err error
	if es.runner, err = supervise.New(ctx); err != nil {
		return nil, err
	}
	es.closers = append(es.closers, es.runner.Close)
	if es.runner.FallbackReason != nil {
		env.Logger.Warn("jobs run without a PID namespace", "mode", es.runner.Mode, "why", es.runner.FallbackReason)
	}
	es.chooseProtections(ctx, env)
	if err := es.probeNetworks(ctx); err != nil {
		return nil, err
	}
	clones := filepath.Join(env.StateDir, "git")
	es.source, err = git.New(ctx, git.Config{
		Dir:           clones,
		Runner:        es.runner,
		JobUser:       es.jobUser,
		Env:           os.Environ(),
		Credentials:   es.cfg.GitCredentials,
		Clients:       es.cfg.GitClients,
		Limit:         es.cfg.GitCacheLimit,
		Log:           env.Logger.Named("git"),
		Metrics:       env.Registerer,
		HealthChanged: env.ReportGit,
	})
	if err != nil {
		return nil, err
	}
	env.AddCache(diskspace.Cache{Name: "git clones", Dir: clones, Prune: es.source.PruneUntil})
	es.maintenanceLoops = append(es.maintenanceLoops, es.maintainClones, func(ctx context.Context) {
		es.source.Watch(ctx, es.cfg.HealthCheck)
	})
	executors := Executors{}
	for _, k := range es.allowedKinds() {
		some, err := k.open(es, env)
		if err != nil {
			return nil, err
		}
		maps.Copy(executors, some)
	}
	if err := es.openHealthCommand(env); err != nil {
		return nil, err
	}
	if err := jobdir.CheckPassEnv(es.cfg.PassEnv); err != nil {
		// Only warn here. A wrong value is refused only for jobs on the host.
		env.Logger.Warn("a value of --pass-env is wrong", "error", err)
	}
	return executors, es.reportIsolation(env)
}

// cloneMaintenanceInterval is how often the clone cache is pruned.
const cloneMaintenanceInterval = time.Hour

// maintainClones prunes the git clones until ctx ends.
func (es *Engines) maintainClones(ctx context.Context) {
	tick := time.Tick(cloneMaintenanceInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick:
			if err := es.source.Maintain(ctx); err != nil && ctx.Err() == nil {
				es.log.Warn("could not prune git clones", "error", err)
			}
		}
	}
}

// Maintain prunes caches and watches engines until ctx ends.
func (es *Engines) Maintain(ctx context.Context) {
	var background sync.WaitGroup
	for _, run := range es.maintenanceLoops {
		background.Go(func() { run(ctx) })
	}
	background.Wait()
}

func (es *Engines) tryOpenSecrets(dir string) (*secretdir.Area, error) {
	area, err := secretdir.Open(dir)
	if err == nil {
		es.closers = append(es.closers, area.Close)
	}
	return area, err
}

// Close closes the engines and the supervisors.
func (es *Engines) Close() {
	for _, end := range slices.Backward(es.closers) {
		end()
	}
}
