//go:build linux

package cli

import (
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler"
)

func newServer(e *cmdenv.Env) *cobra.Command {
	cfg := scheduler.Default()
	cfg.Version, cfg.Revision = Version, buildRevision()
	var check bool
	c := &cobra.Command{
		Use:   "server --data-dir DIR --tls-dir DIR",
		Short: "Run a scheduler node",
		Long: "Run a scheduler node. A cluster has three or five nodes. Start each one with --bootstrap-expect and the " +
			"addresses of the others in --join. SIGTERM stops a node; if it is the leader, it first hands leadership over.\n\n" +
			"Each flag is also a key of the --config file and an environment variable: --data-dir is data-dir in the file and " +
			"WEIR_DATA_DIR in the environment.",
		Example: "  weir server --name n1 --data-dir /var/lib/weir --tls-dir /etc/weir/tls \\\n" +
			"    --listen :7000 --advertise n1.example.org:7000 --bootstrap-expect 3 \\\n" +
			"    --join n2.example.org:7000,n3.example.org:7000",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := cmdline.LoadSettings(c.Flags(), os.Environ()); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			if err := setup.CheckNodeArchitecture(); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			if check {
				if err := cfg.Check(); err != nil {
					return cmdenv.UsageError("%w", err)
				}
				e.PrintStatus("the configuration is valid")
				return nil
			}
			if err := cfg.Validate(); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			cfg.ReportSettings = setup.Machine{Root: "/"}.NewSettingsReporter(c.Flags(), newAgentFlags)
			ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			log := e.OpenDaemonLog(cfg.NewLogger)
			defer cmdenv.IgnoreSIGHUP(func() {
				log.Info("ignored SIGHUP: the node reads renewed certificates without it, and other settings need a restart")
			})()
			// Exit at once. If the node continued, its state would differ from that of the other
			// nodes.
			cfg.Unreadable = func(err error) {
				cmdenv.PrintError(e.Stderr, err)
				e.FlushDaemonLog()
				os.Exit(cmdenv.ExitUsage)
			}
			err := scheduler.Run(ctx, cfg, log)
			if _, wrong := errors.AsType[*raftnode.ConfigError](err); wrong {
				err = cmdenv.WithExitCode(cmdenv.ExitUsage, err)
			}
			return adviseOnlyNode(cfg, err)
		},
	}
	cfg.AddFlags(c.Flags())
	cmdline.AddConfigFlag(c.Flags())
	c.Flags().BoolVar(&check, "check", false, "check the configuration and exit")
	setFlagSections(c,
		"The node", "data-dir tls-dir name listen advertise http-listen zone standby",
		"Finding the other nodes", "bootstrap-expect join gossip gossip-key-file gossip-listen",
		"Raft and storage", "profile log-store snapshot-entries log-budget",
		"Artifacts, uploads and caches", "files-budget files-bucket s3-endpoint s3-addressing s3-role",
		"Logging", "log-level log-json",
	)
	c.AddCommand(newServerRecover(e), newServerReset(e))
	return c
}

// newAgentFlags returns a new set of the snapshot agent's flags.
func newAgentFlags() *pflag.FlagSet {
	c := newSnapshotAgent(&cmdenv.Env{})
	c.Flags().AddFlagSet(c.PersistentFlags())
	return c.Flags()
}
