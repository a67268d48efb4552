package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

type refreshOptions struct {
	nodes         []string
	keepAddresses bool
}

func newCapRefresh(e *env) *cobra.Command {
	var o refreshOptions
	c := &cobra.Command{
		Use: "refresh FILE...", Short: "Write today's addresses and CAs into capability files",
		Long: "Write the addresses of today's nodes, and the CAs that they trust, into capability files. Each capability asks " +
			"the cluster itself and keeps its rights. Each file keeps its owner and mode.",
		Example: "  weir cap refresh ci.cap worker.cap\n  weir cap refresh ci.cap --node n4.example.org:7000",
		Args:    cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, files []string) error {
			for _, file := range files {
				if err := o.refresh(c.Context(), e, file); err != nil {
					return err
				}
			}
			return nil
		},
	}
	c.Flags().StringSliceVar(&o.nodes, "node", nil, "ask the node at this `host:port`, if the capability names none that is left")
	c.Flags().BoolVar(&o.keepAddresses, "keep-addresses", false, "change only the CAs, for a capability that names a load balancer")
	return c
}

func (o refreshOptions) refresh(ctx context.Context, e *env, file string) error {
	old, err := capability.Load(file)
	if err != nil {
		return usageError("%w", err)
	}
	addresses, pins, err := o.ask(ctx, e, old)
	if err != nil {
		return fmt.Errorf("refresh %s: %w", file, err)
	}
	if o.keepAddresses {
		addresses = old.Addrs()
	}
	if slices.Equal(addresses, old.Addrs()) && slices.Equal(pins, old.Pins()) {
		e.say("%s is up to date", file)
		return nil
	}
	fresh, err := old.At(addresses, pins)
	if err == nil {
		err = rewriteCapability(file, fresh)
	}
	if err != nil {
		return fmt.Errorf("refresh %s: %w", file, err)
	}
	e.say("%s now names %s and trusts %s", file, strings.Join(addresses, ", "), ui.Count(len(pins), "CA", "CAs"))
	return nil
}

// ask returns the leader's view. The answer comes from a node that the capability trusts already.
func (o refreshOptions) ask(ctx context.Context, e *env, c capability.Capability) (addresses []string, pins []mtls.Pin, err error) {
	if len(o.nodes) > 0 {
		if c, err = c.At(o.nodes, c.Pins()); err != nil {
			return nil, nil, usageError("--node: %w", err)
		}
	}
	options, err := e.completeOptions(client.Options{FixedAddresses: len(o.nodes) > 0})
	if err != nil {
		return nil, nil, err
	}
	cl, err := client.New(c, remembering(c, options))
	if err != nil {
		return nil, nil, err
	}
	defer cl.Close()
	list, err := cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return nil, nil, err
	}
	for _, m := range list.Members {
		addresses = append(addresses, m.Address)
	}
	if len(list.CaPins) == 0 { // an older release
		return addresses, c.Pins(), nil
	}
	for _, text := range list.CaPins {
		pin, err := mtls.ParsePin(text)
		if err != nil {
			return nil, nil, fmt.Errorf("CA pin from the cluster: %w", err)
		}
		pins = append(pins, pin)
	}
	return addresses, pins, nil
}

// rewriteCapability writes into the file itself, so that it keeps its owner, mode and mounts. A
// copy beside it has the secret until that has succeeded.
func rewriteCapability(file string, c capability.Capability) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	spare, line := file+".refreshed", c.Reveal()+"\n"
	if err := c.Save(spare); err != nil {
		return err
	}
	_, err = f.WriteString(line)
	if err = errors.Join(err, f.Truncate(int64(len(line))), f.Sync()); err != nil {
		return fmt.Errorf("%w: the capability is in %s", err, spare)
	}
	return os.Remove(spare)
}
