package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

func newAdminSet(e *cmdenv.Env) *cobra.Command {
	var url string
	c := &cobra.Command{
		Use: "set", Short: "Show or change settings of the whole cluster",
		Long: "Change settings of the whole cluster, and show them. With --web-url, weir submit and weir job show print the " +
			"address of the job's page (see weir web).",
		Example: "  weir admin set --web-url https://ci.example.org",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			out, err := e.OutputPrinter()
			if err != nil {
				return err
			}
			return e.WithClient(func(cl *client.Client) error {
				req := &pb.ChangeSettingsRequest{}
				if c.Flags().Changed("web-url") {
					req.WebUrl = new(strings.TrimRight(url, "/"))
				}
				r, err := clusterSettings(c.Context(), cl, req)
				return cmdenv.PrintReply(out, r, err, func(t *ui.Table) { t.Row("web-url", ui.OrDash(r.WebUrl)) })
			})
		},
	}
	e.AddClientFlags(c)
	e.AddOutputFlag(c, &pb.ClusterSettings{})
	c.Flags().StringVar(&url, "web-url", "", "`URL` of the web pages; empty: none")
	return c
}

func clusterSettings(ctx context.Context, cl *client.Client, change *pb.ChangeSettingsRequest) (*pb.ClusterSettings, error) {
	if change.WebUrl == nil {
		return cl.Admin().GetSettings(ctx, &pb.GetSettingsRequest{})
	}
	return cl.Admin().ChangeSettings(ctx, change)
}
