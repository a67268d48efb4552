package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/workerproc"
	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
	"github.com/weirbuild/weir/workerd/isolation"
	"github.com/weirbuild/weir/workerd/logins"
	"github.com/weirbuild/weir/workerd/misconfig"
)

// newWorker returns the command that runs a worker. Its subcommands manage workers.
func newWorker(e *cmdenv.Env) *cobra.Command {
	cfg := workerd.Default()
	cfg.Version, cfg.Revision = Version, buildRevision()
	var x *engines.Engines
	c := &cobra.Command{
		Use:   "worker --connect CAP --state-dir DIR",
		Short: "Run a worker; list, pause, drain and update workers",
		Long: "Run a build worker, or manage workers with the commands below. `weir worker check` says which kinds of job this " +
			"machine can run.\n\n" +
			"Each flag is also a key of the --config file and an environment variable: --state-dir is state-dir in the file " +
			"and WEIR_STATE_DIR in the environment.\n\n" +
			"Signals:\n" +
			"  SIGTERM  take no new jobs, and exit when the running ones have finished;\n" +
			"           a second SIGTERM kills them, and they run again elsewhere\n" +
			"           (with --hand-back, the first does, at no cost to them)\n" +
			"  SIGUSR2  the same, but never kill a job, and stay in the cluster's list\n" +
			"  SIGHUP   read the capability's file again, for a new key of the pool\n\n" +
			"On Windows, Ctrl-C takes the place of SIGTERM.\n\n" +
			"Exit codes:\n" +
			"  0  the worker was stopped, or is done (--exit-when-idle, --one-job)\n" +
			"  2  the configuration is invalid, or a program that it needs is missing\n" +
			"  4  the cluster refuses this worker\n" +
			"  7  any other error",
		Example: "  weir worker --connect worker.cap --slots 8 --state-dir /var/lib/weir-worker \\\n" +
			"    --allow-command --job-user weir-build --teams",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := cmdline.LoadSettings(c.Flags(), os.Environ()); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			again, err := workerproc.ThisProgram()
			if err != nil {
				return err
			}
			cfg.Labels = append(cfg.Labels, x.Labels()...)
			wrong := errors.Join(cfg.Complete(), x.ApplyTeams(&cfg, c.Flags()),
				checkClientNames("git-credentials-for", cfg.GitClients), checkClientNames("registry-logins-for", cfg.RegistryClients))
			if err := errors.Join(wrong, x.Check(cfg)); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			restart, err := runWorker(c, e, cfg, x)
			if err == nil && restart {
				e.FlushDaemonLog()
				err = again.ExecSelf()
			}
			return err
		},
	}
	cfg.AddFlags(c.Flags())
	x = engines.New(c.Flags())
	cmdline.AddConfigFlag(c.Flags())
	allow, ofEngines := x.Sections()
	setFlagSections(c, slices.Concat([]string{
		"The worker", "connect http-proxy state-dir work-dir name pool label slots extra-slots memory",
		"Which jobs it runs, and how", allow + " platform job-user job-paths pass-env git-credentials git-credentials-for registry-logins-for",
		"Keeping jobs apart", "teams " + isolation.FlagNames,
		"Networks of jobs", engines.NetworkFlagNames,
		"Limits of a job", "memory step-cpus step-memory step-pids log-limit grace",
		"Disk space", "min-free spool-limit git-cache-limit cache-limit",
	}, ofEngines, []string{
		"Updates and stopping", "update-command drain-wait",
		"Workers that come and go", workerd.LifetimeFlagNames,
		"Health, metrics and logs", "health-check health-command metrics-listen metrics-page log-level log-json",
	})...)
	c.AddCommand(withUsualUmask(newWorkerCheck(e)))
	c.AddCommand(workerCommands(e)...)
	c.AddCommand(newWorkerService(e))
	return c
}

// checkClientNames returns an error for an invalid client name. The check is here because the
// worker's packages cannot import the naming rules in fsm.
func checkClientNames(flag string, names logins.Clients) error {
	if names.NamesAll() {
		if len(names) > 1 {
			return fmt.Errorf("--%s has both '*', which names all clients, and other names: give only one of the two", flag)
		}
		return nil
	}
	for _, name := range names {
		if err := fsm.ValidateName("client", name); err != nil {
			return fmt.Errorf("--%s takes names separated by commas, or '*': %w", flag, err)
		}
	}
	return nil
}

// runWorker runs the worker until it has stopped. restart is true if it should be started
// again.
func runWorker(c *cobra.Command, e *cmdenv.Env, cfg workerd.Config, x *engines.Engines) (restart bool, err error) {
	log := e.OpenDaemonLog(cfg.NewLogger)
	w, err := workerd.Open(cfg, x.Build, log)
	if err != nil {
		x.Close()
		if misconfig.Is(err) {
			err = cmdenv.UsageError("%w", err)
		}
		return false, err
	}
	interrupts := cmdenv.NotifyInterrupts()
	// This deferred call runs last, so that no signal kills the worker before everything is closed.
	defer interrupts.Stop()
	defer x.Close()
	upkeep, endUpkeep := context.WithCancel(c.Context())
	var background sync.WaitGroup
	background.Go(func() { x.Maintain(upkeep) })
	background.Go(func() { workerproc.ObeySignals(upkeep, w, log.Named("worker")) })
	defer func() { endUpkeep(); background.Wait() }()
	ended := make(chan struct{})
	listened := make(chan struct{})
	// The first interrupt drains the worker, and the second stops it. The goroutine ends when the
	// worker does.
	go func() {
		defer close(listened)
		for _, act := range []func(){w.Terminate, w.Stop} {
			if !interrupts.AwaitNext(ended) {
				return
			}
			act()
		}
	}()
	err = w.Run(c.Context())
	close(ended)
	<-listened
	if _, ok := errors.AsType[*workerd.RefusedError](err); ok {
		return false, cmdenv.WithExitCode(cmdenv.ExitRefused, err)
	}
	return w.Restart(), err
}
