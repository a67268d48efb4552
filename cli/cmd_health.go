//go:build linux

package cli

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/scheduler"
	"github.com/weirbuild/weir/workerd"
)

func newHealth(e *cmdenv.Env) *cobra.Command {
	var live, container bool
	c := &cobra.Command{
		Use:   "health [ADDRESS]",
		Short: "Check whether the node or worker on this machine is ready",
		Long: "Check whether the node or worker on this machine is ready, for example as a container's health check. This " +
			"needs no capability. ADDRESS is the node's --http-listen or the worker's --metrics-listen. Without ADDRESS, weir " +
			"tries the default address of a node, then that of a worker. With --container, it checks the container's main process " +
			"at the address in its arguments, which may also be a backup agent or weir web.\n\n" +
			"Exit codes:\n" +
			"  0  ready\n" +
			"  1  not ready, or no answer; the message says why\n" +
			"  2  the command line is invalid",
		Example: "  weir health\n" +
			"  weir health --live 127.0.0.1:7002",
		Args: cobra.MaximumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			targets := []health.Page{{Address: scheduler.Default().HTTPListen}, {Address: workerd.DefaultMetricsListen}}
			if len(args) > 0 {
				own, err := health.LoopbackAddress(args[0])
				if err != nil {
					return cmdenv.UsageError("%w", err)
				}
				targets = []health.Page{{Address: own}}
			} else if container {
				// If the file cannot be read, the default addresses are tried.
				main, _ := os.ReadFile("/proc/1/cmdline")
				targets = containerTargets(c.Root(), strings.Split(strings.TrimSuffix(string(main), "\x00"), "\x00"))
			}
			says, err := health.CheckPage(c.Context(), targets, live)
			if err != nil {
				return cmdenv.WithExitCode(cmdenv.ExitBuildFailed, err)
			}
			_, err = fmt.Fprintln(e.Stdout, says)
			return err
		},
	}
	c.Flags().BoolVar(&live, "live", false, "only check that the process answers, ready or not")
	c.Flags().BoolVar(&container, "container", false, "without ADDRESS, check the main process of this container")
	return c
}

// healthServers lists the commands that serve a health endpoint, each with the flag that sets the
// endpoint's address.
var healthServers = []struct {
	command, flag string
	liveOnly      bool
}{
	{"server", "http-listen", false},
	{"worker", "metrics-listen", false},
	{"snapshot agent", "metrics-listen", false},
	{"web", "listen", true},
}

// containerTargets derives the health endpoint of a container's main process from its arguments. It returns
// nil if the process serves none, and the default addresses of all commands if the arguments are inconclusive.
func containerTargets(root *cobra.Command, argv []string) (targets []health.Page) {
	running := root
	// An init program may precede weir in the arguments.
	if at := slices.IndexFunc(argv, func(arg string) bool { return path.Base(arg) == "weir" }); at >= 0 {
		// Find returns root if the arguments name no subcommand.
		running, argv, _ = root.Find(argv[at+1:])
	}
	for _, s := range healthServers {
		c, _, err := root.Find(strings.Fields(s.command))
		if err != nil {
			continue
		}
		address := c.Flags().Lookup(s.flag).DefValue
		if c != running {
			targets = append(targets, health.Page{Address: address, LiveOnly: s.liveOnly})
			continue
		}
		address = flagValue(argv, s.flag, address)
		if address == "" {
			return nil
		}
		if own, err := health.LoopbackAddress(address); err == nil {
			address = own
		}
		return []health.Page{{Address: address, LiveOnly: s.liveOnly}}
	}
	if running.CommandPath() == "weir ocluster serve" {
		return nil
	}
	return targets
}

// flagValue returns the last value of the flag --name in argv. If the flag is absent, it returns
// the default in value.
func flagValue(argv []string, name, value string) string {
	for i, arg := range argv {
		if given, ok := strings.CutPrefix(arg, "--"+name+"="); ok {
			value = given
		} else if arg == "--"+name && i+1 < len(argv) {
			value = argv[i+1]
		}
	}
	return value
}
