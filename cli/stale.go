package cli

import (
	"sync"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
)

func (e *env) addStaleFlag(c *cobra.Command) {
	c.Flags().BoolVar(&e.stale, "stale", false, "answer from a single node's state: this spares the leader and works without a quorum, but may be out of date")
	e.addNodeFlag(c)
}

func (e *env) addNodeFlag(c *cobra.Command) {
	c.Flags().StringSliceVar(&e.nodeAddresses, "node", nil, "ask the node at this `host:port` instead of those in the capability")
}

// applyStale applies --stale and --node to a client's capability and options.
func (e *env) applyStale(c *capability.Capability, o *client.Options) (err error) {
	if e.stale {
		var once sync.Once
		o.Behind = func(line string) { once.Do(func() { e.printNotice(line) }) }
	}
	if len(e.nodeAddresses) > 0 {
		o.FixedAddresses = true
		if *c, err = c.At(e.nodeAddresses, c.Pins()); err != nil {
			return usageError("--node: %v", err)
		}
	}
	return nil
}
