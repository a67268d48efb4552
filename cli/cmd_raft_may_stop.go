package cli

import (
	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/admin/health"
	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

const mayStopHelp = "Say whether a node may be stopped, restarted or replaced now. " +
	"It may if the other voters that are ready are a majority and have room for new files, " +
	"and if other running nodes have all its build logs, and two copies of every artifact and uploaded directory. " +
	"Logs that are still being written do not count while " +
	"their workers are connected, since the workers keep a copy. The answer holds for one node: ask again before the next." + `

Exit codes:
  0  yes
  2  there is no such node
  3  no: the cluster has no quorum, or cannot be reached
  4  no: votes, logs or files depend on the node, or it refuses its TLS files`

func newRaftMayStop(e *cmdenv.Env) *cobra.Command {
	var o health.MayStopOptions
	c := &cobra.Command{
		Use: "may-stop NAME|NODE-ID", Short: "Say whether a node may be taken down now", Long: mayStopHelp, Args: cobra.ExactArgs(1),
		Example: "  weir raft may-stop n2 --wait 10m",
		RunE: func(c *cobra.Command, args []string) error {
			if o.Wait < 0 {
				return cmdenv.UsageError("--wait %v is negative", o.Wait)
			}
			if o.JSON {
				e.Output = "json=v2"
			}
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
				check, verdict := o.AwaitYes(c.Context(), e, cl, args[0])
				if check == nil {
					return verdict
				}
				if err := out.Print(check, func(t *ui.Table) { showStopCheck(t, check) }); err != nil {
					return err
				}
				return verdict
			})
		},
	}
	c.Flags().DurationVar(&o.Wait, "wait", 0, "wait up to this `time` for the answer to become yes")
	c.Flags().BoolVar(&o.VotesOnly, "votes-only", false,
		"ignore build logs and stored files: enough for a restart, after which the node has them again")
	c.Flags().BoolVar(&o.JSON, "json", false, "the same as -o json=v2")
	e.AddOutputFlag(c, &pb.StopCheck{})
	c.MarkFlagsMutuallyExclusive("json", "output")
	return c
}

func showStopCheck(t *ui.Table, c *pb.StopCheck) {
	name := ui.Clean(c.Name)
	if c.Answer == stopcheck.StopYes {
		t.Line("yes, %s may be stopped now: the cluster needs %s and keeps %d", name, ui.Count(int(c.VotesNeeded), "vote", "votes"), c.VotesLeft)
	} else {
		t.Line("no, do not stop %s now", name)
	}
	for _, reason := range c.Reasons {
		t.Line("  %s", ui.Clean(reason))
	}
	switch n := int(c.Logs.GetBeingWritten()); {
	case c.Answer == stopcheck.StopYes && c.Logs == nil:
		t.Line("  build logs were not counted")
	case n > 0:
		t.Line("  %s still being written; the workers will send the missing parts to the other nodes",
			ui.Count(n, "build log is", "build logs are"))
	}
}
