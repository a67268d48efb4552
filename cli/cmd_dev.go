//go:build linux

package cli

import (
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/local/dev"
)

const startHere = "To try it, run `weir dev`: it starts three nodes and two workers on this machine and runs a build."

func newDev(e *cmdenv.Env) *cobra.Command {
	var o dev.Options
	c := &cobra.Command{
		Use: "dev", Short: "Run a cluster and a build on this machine, and kill the leader",
		Long: "Run a cluster of three nodes and two workers on this machine, start a build, kill the leader in the middle of " +
			"it, and report what happened. The build compiles and tests a small C program, and needs no network. Without make " +
			"and a C compiler, it only reads the program's files.\n\n" +
			"weir dev needs root only for containers, and leaves nothing running. Commands run as your user, or as nobody if you are root: " +
			"do not build code that you do not trust.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			stops := []os.Signal{syscall.SIGINT, syscall.SIGTERM}
			if o.Containers && !signal.Ignored(syscall.SIGHUP) { // Killed workers would leave their containers' cgroups.
				stops = append(stops, syscall.SIGHUP)
			}
			ctx, stop := signal.NotifyContext(c.Context(), stops...)
			defer stop()
			self, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find this program: %w: is /proc mounted?", err)
			}
			o.Binary = self
			o.Out = e.Stdout
			o.Err = e.Stderr
			return dev.Run(ctx, o)
		},
	}
	c.Flags().StringVar(&o.Dir, "dir", "", "new `directory` for all data, which is then kept (default: a temporary one)")
	c.Flags().BoolVar(&o.Serve, "serve", false,
		"do not kill the leader, and keep the cluster and its web pages running until Ctrl-C, so that you can try other commands")
	c.Flags().BoolVar(&o.Containers, "containers", false,
		"like --serve, and also build Dockerfiles if Docker or buildkitd answers, and OBuilder specs and containers with root and runc")
	return c
}
