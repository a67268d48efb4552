package cli

import "github.com/spf13/cobra"

// withUsualUmask changes nothing: Windows has no umask.
func withUsualUmask(c *cobra.Command) *cobra.Command { return c }
