package cli

import (
	"errors"
	"net"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ocluster/gateway"
	"github.com/weirbuild/weir/cli/internal/ocluster/identity"
	"github.com/weirbuild/weir/proto/capability"
)

func newCapOCluster(e *cmdenv.Env) *cobra.Command {
	var to, digest, file string
	c := &cobra.Command{
		Use: "ocluster FROM --gateway HOST:PORT --file NEW", Short: "Make a capability file for OCluster's programs",
		Long: "Make a capability file for OCluster's programs from the submit, admin, operator or worker capability in the file " +
			"FROM. It has the same rights, and revoking one revokes both. The programs connect to the gateway, which " +
			"weir ocluster serve runs.\n\n" +
			"Without --digest, the gateway is asked for its key. Compare the digest that is printed with the one in the gateway's " +
			"log, unless you trust the network in between.",
		Example: "  weir cap ocluster ci.cap --gateway ci.example.org:9000 --file submission.cap",
		Args:    cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			from, err := capability.Load(args[0])
			if err != nil {
				return cmdenv.UsageError("%w", err)
			}
			if _, _, err := net.SplitHostPort(to); err != nil {
				return cmdenv.UsageError("--gateway: %w", err)
			}
			asked := digest == ""
			if asked {
				if digest, err = identity.FetchDigest(c.Context(), to); err != nil {
					return cmdenv.WithExitCode(cmdenv.ExitUnreachable,
						errors.Join(err, errors.New("start the gateway with weir ocluster serve, or give --digest")))
				}
			}
			uri := identity.URI{Digest: digest, Address: to, ID: gateway.ObjectID(from)}
			if err := uri.Save(file); err != nil {
				return cmdenv.UsageError("%w", err)
			}
			e.PrintStatus("wrote %s (mode 0600)", file)
			if asked {
				e.PrintStatus("the gateway at %s has the key with digest %s", to, digest)
			}
			return nil
		},
	}
	c.Flags().StringVar(&to, "gateway", "", "`host:port` of the gateway, as OCluster's programs dial it")
	c.Flags().StringVar(&file, "file", "", "write the capability to this new `file`, mode 0600")
	c.Flags().StringVar(&digest, "digest", "", "`digest` of the gateway's key, which its log shows after sha-256: (default: ask the gateway)")
	_ = c.MarkFlagRequired("gateway")
	_ = c.MarkFlagRequired("file")
	return c
}
