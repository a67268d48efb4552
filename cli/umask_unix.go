//go:build unix

package cli

import (
	"syscall"

	"github.com/spf13/cobra"
)

// withUsualUmask makes a command that runs builds use the umask 022. Builds run as other users,
// and their files must not depend on who started weir. Private files get their modes explicitly.
func withUsualUmask(c *cobra.Command) *cobra.Command {
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		syscall.Umask(0o022)
		return run(c, args)
	}
	return c
}
