//go:build linux

package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weirbuild/weir/cli/internal/admin/setup"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/workerd"
	"github.com/weirbuild/weir/workerd/engines"
)

// newSetupLogins is what weir setup upgrade and the package's script run before they restart a worker of 0.12.0 or
// older. Its flag --pid also tells them that a weir is later than that.
func newSetupLogins(e *cmdenv.Env) *cobra.Command {
	var pid int
	c := &cobra.Command{
		Use: "logins [-- ARGUMENT...]", Short: "Name the logins that a worker with these arguments has no list of clients for", Hidden: true,
		RunE: func(c *cobra.Command, arguments []string) error {
			if pid != 0 {
				return setup.RunLikeProcess(c.Context(), pid, e.Stdout, "setup", "logins", "--")
			}
			cfg := workerd.Default()
			flags := pflag.NewFlagSet("worker", pflag.ContinueOnError)
			cfg.AddFlags(flags)
			x := engines.New(flags)
			cmdline.AddConfigFlag(flags)
			if err := flags.Parse(arguments); err != nil {
				return err
			}
			if err := cmdline.LoadSettings(flags, os.Environ()); err != nil {
				return err
			}
			_, err := fmt.Fprint(e.Stdout, setup.FormatLostLogins(x.FindUnlistedLogins(cfg)))
			return err
		},
	}
	c.Flags().IntVar(&pid, "pid", 0, "take the user, variables and arguments of the running worker with this process `id`")
	return c
}
