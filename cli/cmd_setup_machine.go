//go:build linux

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/fleet"
	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

func newSetupApply(e *cmdenv.Env) *cobra.Command {
	var o fleet.ApplyOptions
	c := &cobra.Command{
		Use: "apply FILE", Short: "Make this machine a node or a worker, and start it",
		Long: "Make this machine a node or a worker: write its keys and configuration to /etc/weir, and start its service, " +
			"now and at every boot. This needs root and systemd. On a machine without weir's package, it installs this program " +
			"as /usr/local/bin/weir.\n\n" +
			"FILE is a node's file from `weir setup plan`, or any worker capability. A worker runs commands, and also containers " +
			"if this machine can isolate them. The command never replaces keys, data, " +
			"or a configuration that you have edited.\n\n" +
			"On a node, a backup capability as FILE starts the service weir-backup, which keeps hourly snapshots.",
		Example: "  weir setup apply n1.setup\n" +
			"  weir setup apply worker.cap --slots 4",
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			o.Teams = readTeamsFlag(c)
			o.HasWorkerFlags = c.Flags().Changed("name") || c.Flags().Changed("slots") || o.Teams == fleet.TeamsOn
			if err := fleet.ApplyFile(c.Context(), e, args[0], o); err != nil {
				return err
			}
			fleet.AdviseOnAppliedFile(e, args[0])
			return nil
		},
	}
	c.Flags().StringVar(&o.Worker.Name, "name", "", "a worker's `name` (default: the host's name)")
	c.Flags().IntVar(&o.Worker.Slots, "slots", 0, "`number` of a worker's slots (default: the number of CPUs, and an extra one for weir exec)")
	c.Flags().Bool("teams", false, setupTeamsHelp)
	c.Flags().BoolVar(&o.BehindNAT, "behind-nat", false, "this machine is the node, although it does not have the node's address itself")
	c.Flags().DurationVar(&o.Wait, "wait", time.Minute, "longest `time` to wait for the service")
	return c
}

// newSetupRemote is the part of weir setup ssh that runs on the other machine.
func newSetupRemote(e *cmdenv.Env) *cobra.Command {
	var showProtocol bool
	c := &cobra.Command{
		Use: "remote", Short: "Take a step of weir setup ssh on this machine", Hidden: true, Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			if showProtocol {
				_, err := fmt.Fprintln(e.Stdout, setup.RemoteProtocol)
				return err
			}
			var req setup.Request
			if json.NewDecoder(io.LimitReader(e.Stdin, 1<<20)).Decode(&req) != nil {
				// The decoding error is not shown, because it could quote a secret key from the
				// request.
				return cmdenv.UsageError("this command is only for weir setup ssh")
			}
			return fleet.TakeRemoteStep(c.Context(), e, req)
		},
	}
	c.Flags().BoolVar(&showProtocol, "protocol", false, "print the version of the requests that it takes")
	return c
}

// newSetupLogins is for 0.13.0. Its weir setup upgrade runs "weir setup logins --pid 0 --help" to tell a later
// program from an earlier one, and deletes a worker's lists of clients that have '*' if that fails.
func newSetupLogins(*cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "logins", Short: "Tell weir setup upgrade of 0.13.0 that this is a later release", Hidden: true,
		RunE: func(*cobra.Command, []string) error {
			return cmdenv.UsageError("this release cannot upgrade a worker of 0.12.0 or older: upgrade it to 0.13.0 first")
		},
	}
	c.Flags().Int("pid", 0, "ignored process `id`")
	return c
}
