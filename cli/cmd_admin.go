package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/credentials/capfile"
	"github.com/weirbuild/weir/cli/internal/credentials/tlsdir"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

func newAdmin(e *cmdenv.Env) *cobra.Command {
	c := newParentCommand("admin", "Create the first admin capability, and set up the cluster")
	c.AddCommand(newAdminInit(e), newAdminSet(e))
	return c
}

type adminInitOptions struct {
	tlsDir   string
	nodes    []string
	file     string
	wait     time.Duration
	again    bool
	balancer capfile.Balancers
}

func newAdminInit(e *cmdenv.Env) *cobra.Command {
	var o adminInitOptions
	c := &cobra.Command{
		Use: "init", Short: "Create the first admin capability, or replace a lost one",
		Long: "Create the cluster's first admin capability. This works once, and needs a node's certificate and key.\n\n" +
			"If the admin capability is lost, --again makes another one; `weir audit` shows that. Then find the lost " +
			"capability with `weir cap list` and revoke it with `weir cap revoke`.",
		Example: "  weir admin init --tls-dir /etc/weir/tls --node n1.example.org:7000\n" +
			"  weir admin init --tls-dir /etc/weir/tls --node n1.example.org:7000 \\\n" +
			"    --again --file new-admin.cap",
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return runAdminInit(c, e, o) },
	}
	c.Flags().StringVar(&o.tlsDir, "tls-dir", "", "`directory` with a node's "+tlsdir.NodeFile+", "+tlsdir.NodeKeyFile+" and "+tlsdir.CAFile)
	c.Flags().StringArrayVar(&o.nodes, "node", nil, "`address` of a node; may be repeated, in case a node is down")
	c.Flags().StringVar(&o.file, "file", "admin.cap", "write the capability to this new `file`, mode 0600; empty: print it")
	c.Flags().DurationVar(&o.wait, "wait", client.DefaultRetryFor, "longest `time` to wait for a cluster that is still starting")
	c.Flags().BoolVar(&o.again, "again", false, "make another admin capability after the first one was lost")
	addBalancerFlag(&o.balancer, c)
	e.AddProxyFlag(c.Flags())
	_ = c.MarkFlagRequired("tls-dir")
	_ = c.MarkFlagRequired("node")
	return c
}

func runAdminInit(c *cobra.Command, e *cmdenv.Env, o adminInitOptions) error {
	cl, err := tlsdir.ClientAsNode(e, o.tlsDir, o.nodes, o.wait)
	if err != nil {
		return err
	}
	defer cl.Close()
	return capfile.Mint(e, o.file, func(hash []byte) (*pb.NewCapability, error) {
		made, err := cl.Admin().AdminInit(c.Context(), &pb.AdminInitRequest{TokenSha256: hash, Again: o.again})
		if client.Reason(err) == reason.Refused && !o.again {
			err = fmt.Errorf("%w; if that capability is lost, --again makes another", err)
		}
		return made, err
	}, o.balancer.ApplyTo)
}

func newAdminSet(e *cmdenv.Env) *cobra.Command {
	var url string
	c := &cobra.Command{
		Use: "set", Short: "Show or change settings of the whole cluster",
		Long: "Change settings of the whole cluster, and show them. With --web-url, weir submit and weir job show print the " +
			"address of the job's page (see weir web).",
		Example: "  weir admin set --web-url https://ci.example.org",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return e.WithClientAndPrinter(func(cl *client.Client, out ui.Printer) error {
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
