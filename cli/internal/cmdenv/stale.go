package cmdenv

import (
	"sync"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

// AddStaleFlag adds --stale and --node.
func (e *Env) AddStaleFlag(c *cobra.Command) {
	c.Flags().BoolVar(&e.Stale, "stale", false,
		"answer from a single node's state: this spares the leader and works without a quorum, but may be out of date")
	e.AddNodeFlag(c)
}

func (e *Env) AddNodeFlag(c *cobra.Command) {
	c.Flags().StringSliceVar(&e.NodeAddresses, "node", nil, "ask the node at this `host:port` instead of those in the capability")
}

// applyStale applies --stale and --node to a client's capability and options.
func (e *Env) applyStale(c *capability.Capability, o *client.Options) (err error) {
	if e.Stale {
		var once sync.Once
		o.Behind = func(line string) { once.Do(func() { e.PrintNotice(line) }) }
	}
	if len(e.NodeAddresses) > 0 {
		o.FixedAddresses = true
		if *c, err = c.At(e.NodeAddresses, c.Pins()); err != nil {
			return UsageError("--node: %v", err)
		}
	}
	return nil
}
