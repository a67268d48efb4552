package cli

import (
	"errors"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newStatus(e *env) *cobra.Command {
	c := &cobra.Command{
		Use: "status", Short: "Show the state of every node, even without a quorum",
		Long: "Show the state of every node, which of them may be stopped now, jobs that no worker can run, workers that keep failing, and the versions in use. This works without a quorum: weir asks the nodes in the capability and the other " +
			"members that those nodes know. The exit code is 3 if no node is ready.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			out, err := e.outputPrinter()
			if err != nil {
				return err
			}
			return e.withClient(func(cl *client.Client) error {
				all, err := e.statusOfNodes(c.Context(), cl)
				if err != nil {
					return err
				}
				width := remarkWidth(e.stdout)
				ready := slices.ContainsFunc(all.Nodes, func(n *pb.StatusOfNode) bool { return n.Status.GetReady() })
				_ = addStopChecks(c.Context(), cl, all, false) // the remarks say why there is no leader
				all.ZoneTolerance = fetchZoneTolerance(c.Context(), cl, all)
				all.Workers = visibleWorkers(c.Context(), cl, ready && all.Quorum)
				err = out.Print(all, func(t *ui.Table) {
					listNodes(t, all, width)
					printRemarks(t, describeZoneTolerance(all.ZoneTolerance), width)
					if ready && all.Quorum {
						printRemarks(t, describeFailingWorkers(all.Workers), width)
						printRemarks(t, describeUnrunnable(c.Context(), cl), width)
						printRemarks(t, describeSharedPools(c.Context(), cl, all.Workers), width)
					}
					listVersions(t, all)
				})
				if err == nil && !ready {
					err = withExitCode(exitUnreachable, markReported(errors.New("no node is ready")))
				}
				return err
			})
		},
	}
	e.addClientFlags(c)
	e.addOutputFlag(c, &pb.StatusOfNodes{})
	return c
}
