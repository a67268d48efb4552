package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/fleet"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

const setupUpgradeHelp = "Take a package, or else this program, to every machine of the cluster over ssh. Run it in or beside the " +
	"directory that weir setup wrote. Running builds continue.\n\n" +
	"The command checks all machines, renews certificates that end within 90 days, and saves a snapshot. It restarts one node " +
	"at a time, once `weir raft may-stop --votes-only` says yes, and the leader last. With one or two voters that is an outage, so " +
	"it asks first. Then it restarts the workers, each when its builds have ended: one first, then a few at a time. " +
	"It names the jobs that it waits for, and ends none.\n\n" +
	"It stops at the first machine that does not come back healthy. After a failure or an interruption, run it again: it skips " +
	"what is done. Until the last node has been upgraded, the old package takes the cluster back; " +
	"the command asks before it installs an older release." + `

Exit codes:
  0  all nodes and workers run the new weir
  2  a check has failed, or the answer was not yes; nothing has been changed
  3  the cluster cannot be reached
  7  the upgrade has stopped, or has left out the machines that it names`

func newSetupUpgrade(e *cmdenv.Env) *cobra.Command {
	var o fleet.UpgradeOptions
	var shared fleet.MaintenanceOptions
	c := &cobra.Command{
		Use: "upgrade", Short: "Upgrade all nodes and workers over ssh", Long: setupUpgradeHelp,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cmdenv.UsageError("unexpected argument %q: the command upgrades all machines, and takes a package with --package", args[0])
			}
			return nil
		},
		Example: "  weir setup upgrade --package weir_1.3.0_amd64.deb --dry-run\n" +
			"  weir setup upgrade --package weir_1.3.0_amd64.deb\n" +
			"  weir setup upgrade --login admin@10.0.1.9",
		RunE: func(c *cobra.Command, _ []string) error {
			return fleet.Upgrade(c.Context(), e, o, shared)
		},
	}
	c.Flags().StringArrayVar(&o.Packages, "package", nil,
		"weir's .deb or .rpm `file`; may be repeated for other systems and architectures (default: install this program)")
	c.Flags().BoolVar(&o.IsDryRun, "dry-run", false, "check the machines and show the steps, but change nothing")
	c.Flags().IntVar(&o.Parallel, "parallel", 4, "largest `number` of workers to upgrade at a time; never more than half of a pool")
	addMaintenanceFlags(&shared, e, c, "longest `time` to wait for may-stop, and for a service to come back; builds may take any time")
	return c
}

func newSetupRenew(e *cmdenv.Env) *cobra.Command {
	var o fleet.MaintenanceOptions
	c := &cobra.Command{
		Use: "renew", Short: "Give the nodes new certificates over ssh",
		Long: "Give each node a new key and a certificate for another year, with the host names of its present one, and check " +
			"that the node uses it. No node restarts, and builds continue. This also works after the certificates have expired.\n\n" +
			"Run it in or beside the directory that weir setup wrote. " +
			"If a node cannot be reached or its certificate is revoked, the others are renewed, " +
			"and the exit code is 7. After a failure, run the command again.",
		Example: "  weir setup renew",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return fleet.RenewCertificates(c.Context(), e, o)
		},
	}
	addMaintenanceFlags(&o, e, c, "longest `time` to wait until a node uses its new certificate")
	return c
}

func addMaintenanceFlags(o *fleet.MaintenanceOptions, e *cmdenv.Env, c *cobra.Command, waitHelp string) {
	c.Flags().BoolVar(&o.Yes, "yes", false, "do not ask")
	addLoginFlags(o, c)
	c.Flags().StringVar(&o.Dir, "dir", fleet.DefaultClusterDir, "`directory` with the cluster's keys and files")
	c.Flags().DurationVar(&o.Wait, "wait", 2*time.Minute, waitHelp)
	e.AddProxyFlag(c.Flags())
}

func addLoginFlags(o *fleet.MaintenanceOptions, c *cobra.Command) {
	c.Flags().StringArrayVar(&o.Logins, "login", nil,
		"ssh's `destination` for a machine that weir cannot find by its name; it is remembered, and may be repeated")
	addSSHUserFlag(&o.SSHUser, c)
}

func addSSHUserFlag(user *fleet.SSHUser, c *cobra.Command) {
	c.Flags().StringVar((*string)(user), "ssh-user", "",
		"log in to all machines as this `user`, unless the command line names another (default: the users that set them up)")
}

func newSetupRemove(e *cmdenv.Env) *cobra.Command {
	var o fleet.RemoveOptions
	c := &cobra.Command{
		Use: "remove HOST", Short: "Take a node or a worker out of the cluster, and stop its service",
		Long: "Take a machine out of the cluster, and stop and disable its services over ssh. HOST is its name for ssh, or the name of " +
			"its node or worker. A worker first finishes its builds. A node leaves only if the others keep a majority and have its " +
			"build logs and stored files.\n\n" +
			"A machine that neither ssh nor the cluster can reach is only taken off the lists. If it comes back, run the command again. " +
			"After a failure or an interruption, run it again too.\n\n" +
			"Exit codes:\n" +
			"  0  the machine has left the cluster\n" +
			"  2  there is no such machine, it runs and ssh does not reach it,\n" +
			"     or another weir setup is at work\n" +
			"  3  the cluster has no quorum, or cannot be reached\n" +
			"  4  votes, logs or files depend on the node",
		Example: "  weir setup remove w2\n" +
			"  weir setup remove admin@n4 --delete-data",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			return fleet.RemoveHost(c.Context(), e, args[0], o)
		},
	}
	c.Flags().StringVar(&o.Dir, "dir", fleet.DefaultClusterDir, "`directory` with the cluster's keys and files")
	c.Flags().BoolVar(&o.DeleteData, "delete-data", false, "also delete the data, caches and keys that weir has put on the machine")
	c.Flags().BoolVar(&o.Yes, "yes", false, "do not ask if the cluster could then not survive the loss of another node")
	addLoginFlags(&o.MaintenanceOptions, c)
	c.Flags().DurationVar(&o.Wait, "wait", time.Minute,
		"longest `time` to wait for the cluster, and for copies of a node's files; builds may take any time")
	e.AddProxyFlag(c.Flags())
	return c
}

func newSetupReclaim(e *cmdenv.Env) *cobra.Command {
	var o fleet.ReclaimOptions
	c := &cobra.Command{
		Use: "reclaim NODE...", Short: "Make a new directory for a cluster whose own is lost or stolen",
		Long: "Make a new directory for a running cluster, with a new CA and a new admin capability. It needs only root on the " +
			"nodes: name all of them as you would for ssh. Nothing restarts, and builds continue.\n\n" +
			"Nobody is shut out: the nodes go on trusting the old CA until you have refreshed the other capabilities, renewed " +
			"the nodes, and run this command again. It prints these steps.\n\n" +
			"With --stolen, it replaces at once the CA, the keys of the nodes, of gossip and of the pools, and all capabilities. " +
			"Workers that ssh reaches get new ones. " +
			"It first names them and who will be cut off, and asks; you can then name workers that are not yours.\n\n" +
			"After a failure or an interruption, keep the new directory and run the command again. " +
			"If it leaves workers out, it names them and the way back, and the exit code is 7.",
		Example: "  weir setup reclaim n1 n2 n3\n" +
			"  weir setup reclaim n1 n2 n3 --stolen",
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, nodes []string) error {
			return fleet.Reclaim(c.Context(), e, nodes, o)
		},
	}
	c.Flags().BoolVar(&o.IsStolen, "stolen", false, "shut out whoever has the old directory, and with that all clients")
	addMaintenanceFlags(&o.MaintenanceOptions, e, c, "longest `time` to wait for the nodes at each step")
	return c
}
