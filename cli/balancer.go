package cli

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/mtls"
)

// balancerFlag holds the addresses given with --balancer.
type balancerFlag []string

// addTo adds the flag to a command and validates its value before the command runs.
func (b *balancerFlag) addTo(c *cobra.Command) {
	c.Flags().StringSliceVar((*[]string)(b), "balancer", nil, "name the load balancer at this `host:port` in the capability, instead of the nodes; every node's certificate needs its host; may be repeated")
	run := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if _, err := capability.New(capability.NewToken(), *b, []mtls.Pin{{}}); err != nil && len(*b) > 0 {
			return usageError("--balancer %s: %w", strings.Join(*b, ","), err)
		}
		return run(c, args)
	}
}

// applyTo makes a capability name the load balancers, if there are any.
func (b balancerFlag) applyTo(c capability.Capability) (capability.Capability, error) {
	if len(b) == 0 {
		return c, nil
	}
	return c.AtBalancer(b)
}
