package cli

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// newStatus returns weir status. The table of nodes needs no quorum. The remarks about workers and jobs are
// printed only if there is a quorum and a node is ready.
func newStatus(e *cmdenv.Env) *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "Show the state of every node, even without a quorum",
		Long: "Show the state of every node, which of them may be stopped now, jobs that no worker can run, " +
			"workers that have died or keep failing, servers that jobs have waited for, and the versions in use. This works without a quorum: " +
			"weir asks the nodes in the capability and the other " +
			"members that those nodes know. The exit code is 3 if no node is ready.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				all, err := health.AwaitStatusOfNodes(c.Context(), e, cl)
				if err != nil {
					return err
				}
				width := health.RemarkWidth(e.Stdout)
				ready := slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetReady() })
				// Ignore the error: the remarks below the table already say why there is no leader.
				leadersView, _ := health.AddStopChecks(c.Context(), cl, all, false)
				all.ZoneTolerance = health.FetchZoneTolerance(c.Context(), cl, all)
				all.Workers = health.VisibleWorkers(c.Context(), cl, ready && all.Quorum)
				err = out.Print(all, func(t *ui.Table) {
					health.PrintNodes(t, all, leadersView, width)
					health.PrintRemarks(t, health.DescribeMixedBuckets(all), width)
					health.PrintRemarks(t, health.DescribeZoneTolerance(all.ZoneTolerance), width)
					if ready && all.Quorum {
						health.PrintRemarks(t, health.DescribeDeadWorkers(all.Workers), width)
						health.PrintRemarks(t, health.DescribeFailingWorkers(all.Workers), width)
						health.PrintRemarks(t, health.DescribeAwaitedServers(all.Workers), width)
						health.PrintRemarks(t, health.DescribeUnrunnable(c.Context(), cl, all.Workers), width)
						health.PrintRemarks(t, health.DescribeSharedPools(c.Context(), cl, all.Workers), width)
					}
					health.PrintVersions(t, all)
				})
				if err == nil && !ready {
					err = cmdenv.WithExitCode(cmdenv.ExitUnreachable, cmdenv.MarkReported(errors.New("no node is ready")))
				}
				return err
			})
		},
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.StatusOfNodes{})
	return c
}
