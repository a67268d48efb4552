package capfile

import (
	"context"
	"slices"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// FetchPublicLine returns the cluster's public line, without the ids of pool keys. cl is an admin's client.
// For people, the line names the application of the newest rule that has one.
func FetchPublicLine(ctx context.Context, cl *client.Client) (line capability.Capability, err error) {
	list, err := cl.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{})
	if err != nil {
		return line, err
	}
	if list.Audience == "" {
		return line, cmdenv.RefusedError("the cluster has no rule for logins yet: make one with weir cap create submit --issuer")
	}
	members, err := cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
	if err != nil {
		return line, err
	}
	pins, err := PinsOf(members)
	if err != nil {
		return line, err
	}
	if line, err = capability.NewPublic(list.Audience, listAddresses(members), pins); err != nil {
		return line, err
	}
	for _, c := range slices.Backward(list.Capabilities) {
		if c.Trust.GetApp() != "" {
			return nameProvider(line, c.Trust)
		}
	}
	return line, nil
}

func nameProvider(line capability.Capability, trust *pb.Trust) (capability.Capability, error) {
	line, err := line.With(capability.ParamIssuer, trust.Issuer)
	if err != nil {
		return line, err
	}
	return line.With(capability.ParamApp, trust.App)
}

// refreshPublicLine returns a public line with the cluster's current addresses and CAs. The line itself opens
// nothing, so the user's own capability asks. It asks at its own addresses, because anybody may have written the line.
func (o RefreshOptions) refreshPublicLine(ctx context.Context, e *cmdenv.Env, old capability.Capability) (capability.Capability, error) {
	var current capability.Capability
	e.NodeAddresses = o.Nodes
	err := e.WithClient(func(cl *client.Client) (err error) {
		current, err = FetchPublicLine(ctx, cl)
		return err
	})
	switch {
	case err != nil:
		return old, err
	case current.Param(capability.ParamAudience) != old.Param(capability.ParamAudience):
		return old, cmdenv.RefusedError("the public line belongs to another cluster than your capability: give an admin's of that cluster")
	case o.keepsAddresses(old):
		return old.At(old.Addrs(), current.Pins())
	}
	if old, err = old.WithValues(capability.ParamVia); err != nil {
		return old, err
	}
	return old.At(current.Addrs(), current.Pins())
}
