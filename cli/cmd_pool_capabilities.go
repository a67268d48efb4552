package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// A capability names its pools, so it works in any pool of that name. The warnings in this file keep
// that from being a surprise. They never make a command fail.

// capabilityLookupTimeout is how long a warning may delay a command that has done its work.
const capabilityLookupTimeout = 5 * time.Second

// warnOfDeletedPool says what outlives a pool.
func warnOfDeletedPool(ctx context.Context, e *cmdenv.Env, cl *client.Client, pool string) {
	found, err := findPoolCapabilities(ctx, cl, pool)
	if err != nil {
		e.PrintStatus("capabilities that name pool %s stay valid, except those of its workers, and work in a new pool of that name", pool)
	}
	printPoolCapabilities(e, "these capabilities stay valid, and would work in a new pool "+pool, found, err)
	e.PrintStatus("the finished jobs of pool %s stay readable, also in a new pool of that name", pool)
}

// warnOfOlderCapabilities names the capabilities that have rights in a new pool.
func warnOfOlderCapabilities(ctx context.Context, e *cmdenv.Env, cl *client.Client, pool string) {
	found, err := findPoolCapabilities(ctx, cl, pool)
	printPoolCapabilities(e, "these older capabilities name pool "+pool+", and work in it", found, err)
}

// findPoolCapabilities returns the valid capabilities that name a pool. It leaves out those of workers,
// which are revoked with their pool.
func findPoolCapabilities(ctx context.Context, cl *client.Client, pool string) ([]*pb.Capability, error) {
	ctx, cancel := context.WithTimeout(ctx, capabilityLookupTimeout)
	defer cancel()
	list, err := cl.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{})
	return slices.DeleteFunc(list.GetCapabilities(), func(c *pb.Capability) bool {
		return c.Kind == pb.CapabilityKind_CAPABILITY_WORKER || !slices.Contains(c.Pools, pool)
	}), err
}

func printPoolCapabilities(e *cmdenv.Env, title string, found []*pb.Capability, err error) {
	if err != nil && client.Reason(err) != reason.Denied { // an operator may not list capabilities
		e.PrintStatus("could not look for capabilities that name the pool: %s; see weir cap list", client.Message(err))
	}
	if len(found) == 0 {
		return
	}
	e.PrintStatus("warning: %s:", title)
	for _, c := range found {
		e.PrintStatus("  %s", describePoolCapability(c))
	}
	e.PrintStatus("to revoke one in all its pools, run weir cap revoke %s", found[0].Id)
}

func describePoolCapability(c *pb.Capability) string {
	text := c.Id + ": " + ui.CapabilityKind(c.Kind)
	if c.Client != "" {
		text += " as client " + c.Client
	}
	text += " in " + strings.Join(c.Pools, ", ")
	if c.Note != "" {
		text += fmt.Sprintf(" (%s)", ui.Clip(c.Note, 60))
	}
	return text
}
