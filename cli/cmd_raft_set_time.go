package cli

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newRaftSetTime(e *cmdenv.Env) *cobra.Command {
	return &cobra.Command{
		Use: "set-time", Short: "Set the cluster's time back if it is ahead of the nodes' clocks",
		Long: "Set the cluster's time back to the time that most nodes' clocks show. weir status warns when the cluster's time " +
			"is ahead: submits may then be refused as too old, and waits may end too early.\n\n" +
			"Jobs keep running, but the cluster has no leader for a moment. Events from the time when the cluster was ahead " +
			"get the new time. The command fails if the time is right, or if the nodes' clocks differ: correct the clocks first.",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClient(func(cl *client.Client) error {
				r, err := cl.Admin().SetTime(c.Context(), &pb.SetTimeRequest{})
				if err != nil {
					return err
				}
				return e.TextPrinter().Print(r, func(t *ui.Table) {
					t.Line("the cluster's time is %s, %v earlier than before", time.UnixMilli(r.NowMs).UTC().Format(time.RFC3339),
						(time.Duration(r.BackMs) * time.Millisecond).Round(time.Second))
				})
			})
		},
	}
}
