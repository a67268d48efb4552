package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/cmdline"
	"github.com/weirbuild/weir/cli/internal/workerproc"
)

func newWorkerService(e *cmdenv.Env) *cobra.Command {
	s := &workerproc.Service{}
	install := &cobra.Command{
		Use:   "install --config FILE",
		Short: "Install and start the service",
		Long: "Install a worker as a Windows service that starts with the machine, and start it. Run this as an administrator.\n\n" +
			"The file has the flags of `weir worker` as keys, with absolute paths. The service and its jobs run as the account " +
			"NT SERVICE\\NAME, which has few rights. Only that account and administrators can then use the state directory, the " +
			"work directory, this file and the files with credentials that it names. The log is worker.log in the state directory.\n\n" +
			"Stopping the service lets running jobs finish.",
		Example: `  weir worker service install --config C:\weir\worker.yaml`,
		Args:    cobra.NoArgs,
		RunE:    func(*cobra.Command, []string) error { return s.Install(e.Stderr) },
	}
	remove := &cobra.Command{
		Use:     "remove",
		Short:   "Stop and remove the service",
		Long:    "Wait for the running jobs of a worker's Windows service, and remove the service. Its files stay.",
		Example: "  weir worker service remove",
		Args:    cobra.NoArgs,
		RunE:    func(c *cobra.Command, _ []string) error { return s.Remove(c.Context(), e.Stderr) },
	}
	run := &cobra.Command{
		Use: "run", Short: "Be the service; Windows runs this", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return s.Run() },
	}
	for _, c := range []*cobra.Command{install, remove, run} {
		c.Flags().StringVar(&s.Name, "name", "weir-worker", "`name` of the service")
	}
	for _, c := range []*cobra.Command{install, run} {
		c.Flags().StringVar(&s.Config, cmdline.ConfigFlag, "", "the worker's YAML `file` (required)")
	}
	run.Flags().StringVar(&s.Log, "log", "", "`file` for the worker's log")
	c := &cobra.Command{
		Use: "service", Short: "Install or remove a worker as a Windows service",
		Long: "Install or remove a worker as a Windows service.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	c.AddCommand(install, remove, run)
	return c
}
