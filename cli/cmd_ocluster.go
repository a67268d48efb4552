package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
)

func newOCluster(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{Use: "ocluster", Short: "Let OCluster's programs use this cluster", Args: cobra.NoArgs,
		Long: "Let OCluster's own programs (ocluster-client, ocluster-admin, ocluster-worker, and CI services with its OCurrent " +
			"plugin) use this cluster. See docs/from-ocluster.md for how to move from OCluster.",
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() }}
	c.AddCommand(newOClusterServe(e), newOClusterCheck(e), newOClusterImport(e))
	return c
}
