package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/fleet"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

const (
	setupTeamsHelp = "keep the pool's clients apart, and refuse a worker's machine that cannot: see weir worker --teams. " +
		"Dockerfiles need --teams=false (default: as the pool's worker capability is marked, which is true for a new pool)"
	teamsMarkHelp = "mark the worker capability, so that weir setup gives the pool's workers --teams; Dockerfiles need --teams=false"
)

// readTeamsFlag returns what the command line says about --teams.
func readTeamsFlag(c *cobra.Command) fleet.TeamsFlag {
	hasTeams, _ := c.Flags().GetBool("teams") // the caller has defined the flag
	switch {
	case !c.Flags().Changed("teams"):
		return fleet.TeamsNotGiven
	case hasTeams:
		return fleet.TeamsOn
	}
	return fleet.TeamsOff
}

func newSetup(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "setup", Short: "Set up, extend and upgrade a cluster",
		Long: "Set up a cluster on machines with systemd: in one command over ssh, or in three steps without ssh. " +
			"Each command can be repeated.",
		Example: "  weir setup ssh n1 n2 n3 --worker w1 --worker w2\n" +
			"  # Or without ssh. On your machine:\n" +
			"  weir setup plan n1.example.org n2.example.org n3.example.org\n" +
			"  # As root on each node and worker, with its file from weir-cluster:\n" +
			"  weir setup apply n1.setup\n" +
			"  weir setup apply worker.cap\n" +
			"  # On your machine:\n" +
			"  weir setup finish",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },

		PersistentPreRun: func(*cobra.Command, []string) { e.FitsTerminal = true },
	}
	c.AddCommand(newSetupSSH(e), newSetupUpgrade(e), newSetupRenew(e), newSetupRemove(e), newSetupReclaim(e),
		newSetupPlan(e), newSetupApply(e), newSetupFinish(e), newSetupRemote(e), newSetupLogins(e))
	return c
}

func newSetupPlan(e *cmdenv.Env) *cobra.Command {
	var o fleet.PlanOptions
	c := &cobra.Command{
		Use: "plan HOST...", Short: "Write the files for the machines of a new cluster",
		Long: "Write the files for the machines of a new cluster: one for each node, and one for all workers. Name 1, 3 or 5 " +
			"nodes, each as HOST, HOST:PORT or NAME=HOST. All machines must reach them at these addresses.\n\n" +
			"The directory also gets the key of the cluster's CA. Keep it, and do not copy it to the nodes. With the same " +
			"arguments, the command keeps all keys and writes the nodes' files again.",
		Example: "  weir setup plan n1.example.org n2.example.org n3.example.org\n" +
			"  weir setup plan paris=10.0.1.5 dublin=10.0.2.5 warsaw=10.0.3.5 --pool arm",
		RunE: func(c *cobra.Command, hosts []string) error {
			o.Teams = readTeamsFlag(c)
			return fleet.PlanCluster(c.Context(), e, hosts, o)
		},
	}
	c.Flags().StringVar(&o.Dir, "dir", fleet.DefaultClusterDir, "new `directory` for the cluster's keys and files")
	addPlanFlags(c, &o.Pool, &o.Profile)
	c.Flags().Bool("teams", true, teamsMarkHelp)
	c.Flags().BoolVar(&o.Finish, "finish", false, "then wait up to an hour for the machines, and do what weir setup finish does")
	return c
}

func addPlanFlags(c *cobra.Command, pool, profile *string) {
	c.Flags().StringVar(pool, "pool", "linux", "`name` of the workers' pool")
	c.Flags().StringVar(profile, "profile", "wan",
		"`network` between the nodes: wan suits any; with round trips of up to 10 ms, default and local fail over sooner")
}

func newSetupFinish(e *cmdenv.Env) *cobra.Command {
	var o fleet.FinishOptions
	c := &cobra.Command{
		Use: "finish", Short: "Create the pool and a client, and run a test build",
		Long: "Wait for the nodes of `weir setup plan`, create the admin capability, the pool and a client, and run a test " +
			"build on a worker. The capabilities are written to the plan's directory. If a step fails, fix the cause and " +
			"run the command again: it skips what is done.",
		Example: "  weir setup finish",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return fleet.FinishCluster(c.Context(), e, o) },
	}
	c.Flags().StringVar(&o.Dir, "dir", fleet.DefaultClusterDir, "`directory` that weir setup plan wrote")
	c.Flags().StringVar(&o.Client, "client", fleet.DefaultClient, "`name` of the client; its capability is written to NAME.cap")
	c.Flags().DurationVar(&o.Wait, "wait", time.Minute, "longest `time` to wait for the nodes, and then for a worker")
	e.AddProxyFlag(c.Flags())
	return c
}

func newSetupSSH(e *cmdenv.Env) *cobra.Command {
	var o fleet.InstallOptions
	c := &cobra.Command{
		Use: "ssh [NODE...]", Short: "Set up, extend or restore a cluster over ssh",
		Long: "Set up a cluster on Linux machines with systemd, using your ssh and its configuration, and sudo unless you log " +
			"in as root. The command checks all machines, installs weir, starts the nodes and workers, and runs test builds. " +
			"Workers also get git, git-lfs, runc and slirp4netns from apt-get or dnf.\n\n" +
			"Name 1, 3 or 5 nodes as you would for ssh. All machines, yours too, must reach them at port 7000 of the host " +
			"that ssh connects to; for another address, write NODE=HOST or NODE=HOST:PORT.\n\n" +
			"If the nodes are in several datacentres, name these with --zone: in three or more, the cluster survives the loss of any one. " +
			"The command measures the round trips between the nodes, and warns if the profile does not suit them.\n\n" +
			"After a failure, run the command again. Later, in or beside the cluster's directory, it adds the machines that you name, " +
			"with the package and the settings of the others. With --pool, workers join another pool, which is created if necessary. It " +
			"upgrades no node or worker, and changes nothing on a machine of another cluster.\n\n" +
			"If all nodes are lost, name empty machines at the old addresses, and give a snapshot with --restore. The named nodes become " +
			"the whole cluster, and workers and clients keep their capabilities. The command refuses while an old node answers. " +
			"It says what the restore does, and asks whether the old nodes are off.",
		Example: "  weir setup ssh n1 n2 n3 --worker w1 --worker w2\n" +
			"  weir setup ssh admin@n1=10.0.1.5 --worker w1 --package weir_1.2.3_arm64.deb\n" +
			"  weir setup ssh n1 n2 n3 --zone fra=n1 --zone ams=n2 --zone lon=n3\n" +
			"  weir setup ssh --worker w3\n" +
			"  weir setup ssh --worker w4 --pool images --teams=false\n" +
			"  weir setup ssh n1 n2 n3 --restore weir.snap",
		RunE: func(c *cobra.Command, nodes []string) error {
			if c.Flags().Changed("restore") && o.Restore == "" {
				return cmdenv.UsageError("--restore is empty: name a snapshot")
			}
			o.Teams = readTeamsFlag(c)
			return fleet.InstallOverSSH(c.Context(), e, nodes, o, c.Flags().Changed)
		},
	}
	c.Flags().StringArrayVar(&o.Workers, "worker", nil, "`machine` that becomes a worker; may be repeated")
	c.Flags().StringArrayVar(&o.Zones, "zone", nil, "put nodes into a zone, such as their datacentre: `zone=node,...`; may be repeated")
	c.Flags().Bool("teams", false, setupTeamsHelp)
	c.Flags().StringArrayVar(&o.Packages, "package", nil,
		"weir's .deb or .rpm `file`; may be repeated for other systems and architectures (default: "+
			"the package of the other machines, or else this program)")
	c.Flags().StringVar(&o.Dir, "dir", fleet.DefaultClusterDir, "`directory` for the cluster's keys and files")
	addPlanFlags(c, &o.Pool, &o.Profile)
	addSSHUserFlag(&o.SSHUser, c)
	c.Flags().StringVar(&o.Restore, "restore", "",
		"restore this `snapshot` onto empty nodes: a file or s3://BUCKET/NAME, or the newest in a directory or prefix")
	c.Flags().BoolVar(&o.Yes, "yes", false, "with --restore: confirm that the old nodes are off")
	c.Flags().BoolVar(&o.BehindNAT, "behind-nat", false, "the nodes do not have the addresses after = themselves")
	c.Flags().DurationVar(&o.Wait, "wait", 2*time.Minute, "longest `time` to wait for each service, and for the test build")
	e.AddProxyFlag(c.Flags())
	setFlagSections(c, "The cluster", "worker zone teams package dir pool profile", "Restoring", "restore yes")
	return c
}
