package capfile

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
)

// OutdatedAdminAdvice is the advice for an error that IsUntrustedCA recognizes.
const OutdatedAdminAdvice = "A capability that missed a rotation of the CA cannot be refreshed. If every admin capability missed it, " +
	"'weir admin init --again' makes a new one from a node's TLS files."

// IsUntrustedCA reports whether an error's text says that the capability does not trust a node's CA.
func IsUntrustedCA(text string) bool { return strings.Contains(text, "is not the pinned one") }

type RefreshOptions struct {
	Nodes         []string
	KeepAddresses bool
	Balancer      Balancers
	NoBalancer    bool
}

// RefreshFile brings the addresses and CAs in a capability file up to date.
func (o RefreshOptions) RefreshFile(ctx context.Context, e *cmdenv.Env, file string) error {
	old, err := capability.Load(file)
	if err != nil {
		return cmdenv.UsageError("%w", err)
	}
	fresh, err := o.renewCapability(ctx, e, old)
	if err != nil && IsUntrustedCA(cmdenv.ErrorMessage(err)) {
		return cmdenv.WithExitCode(cmdenv.ExitCode(err), fmt.Errorf("refresh %s: %s\n%s", file, cmdenv.ErrorMessage(err), OutdatedAdminAdvice))
	}
	if err != nil {
		return fmt.Errorf("refresh %s: %w", file, err)
	}
	if fresh.Reveal() == old.Reveal() {
		e.PrintStatus("%s is up to date", file)
		return nil
	}
	if err := rewriteCapability(file, fresh); err != nil {
		return fmt.Errorf("refresh %s: %w", file, err)
	}
	if gone := slices.DeleteFunc(old.Addrs(), func(a string) bool { return slices.Contains(fresh.Addrs(), a) }); len(gone) > 0 {
		e.PrintStatus("%s no longer names %s", file, strings.Join(gone, ", "))
	}
	e.PrintStatus("%s now names %s and trusts %s", file, strings.Join(fresh.Addrs(), ", "), ui.Count(len(fresh.Pins()), "CA", "CAs"))
	return nil
}

// renewCapability returns the capability with the cluster's current addresses and CAs.
func (o RefreshOptions) renewCapability(ctx context.Context, e *cmdenv.Env, c capability.Capability) (capability.Capability, error) {
	c, err := o.Balancer.ApplyTo(c)
	if err != nil {
		return c, err
	}
	if c.IsPublic() {
		return o.refreshPublicLine(ctx, e, c)
	}
	list, err := o.ListMembers(ctx, e, c)
	if err != nil {
		return c, err
	}
	pins, err := PinsOf(list)
	if err != nil {
		return c, err
	}
	if o.keepsAddresses(c) {
		return c.At(c.Addrs(), pins)
	}
	addresses := listAddresses(list)
	if o.NoBalancer {
		c, err = c.WithValues(capability.ParamVia)
	} else {
		addresses, err = addAliases(ctx, e, c, list.Members, addresses)
	}
	if err != nil {
		return c, err
	}
	return c.At(addresses, pins)
}

func (o RefreshOptions) keepsAddresses(c capability.Capability) bool {
	return o.KeepAddresses || (c.NamesBalancer() && !o.NoBalancer)
}

// listAddresses returns the members' addresses, each once.
func listAddresses(list *pb.ListMembersReply) (addresses []string) {
	for _, m := range list.Members {
		if !slices.Contains(addresses, m.Address) {
			addresses = append(addresses, m.Address)
		}
	}
	return addresses
}

// addAliases appends to addresses any other address in the capability at which a cluster member
// answers. An example is a load balancer's address that the user added by hand.
func addAliases(ctx context.Context, e *cmdenv.Env, c capability.Capability, members []*pb.Member, addresses []string) ([]string, error) {
	others := slices.DeleteFunc(c.Addrs(), func(a string) bool { return slices.Contains(addresses, a) })
	if len(others) == 0 {
		return addresses, nil
	}
	cl, err := ClientAt(e, c, others)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	for _, r := range cl.Survey(ctx) {
		isMember := slices.ContainsFunc(members, func(m *pb.Member) bool { return r.Status != nil && m.NodeId == r.Status.NodeId })
		if isMember && len(addresses) < capability.MaxAddresses {
			e.PrintStatus("keeping %s, which no node advertises, because the cluster answers there: "+
				"--balancer names only a load balancer, --no-balancer only the nodes", r.Address)
			addresses = append(addresses, r.Address)
		}
	}
	return addresses, nil
}

// ClientAt returns a client that uses only these addresses.
func ClientAt(e *cmdenv.Env, c capability.Capability, addresses []string) (*client.Client, error) {
	c, err := c.At(addresses, c.Pins())
	if err != nil {
		return nil, cmdenv.UsageError("--node: %w", err)
	}
	options, err := e.CompleteOptions(client.Options{FixedAddresses: true})
	if err != nil {
		return nil, err
	}
	return client.New(c, options)
}

// ListMembers returns the cluster's members as the leader sees them. The answer comes from a node
// that the capability already trusts. With --balancer, the call goes through the new load balancer,
// unless --node is given.
func (o RefreshOptions) ListMembers(ctx context.Context, e *cmdenv.Env, c capability.Capability) (*pb.ListMembersReply, error) {
	options, err := e.CompleteOptions(client.Options{})
	var cl *client.Client
	switch {
	case err != nil:
	case len(o.Nodes) > 0:
		cl, err = ClientAt(e, c, o.Nodes)
	case len(o.Balancer) > 0:
		cl, err = ClientAt(e, c, o.Balancer)
	default:
		cl, err = client.New(c, cmdenv.WithMemberCache(c, options))
	}
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return cl.Members().ListMembers(ctx, &pb.ListMembersRequest{})
}

// PinsOf returns the pins of the CAs that the cluster's nodes trust.
func PinsOf(list *pb.ListMembersReply) (pins []mtls.Pin, err error) {
	for _, text := range list.CaPins {
		pin, err := mtls.ParsePin(text)
		if err != nil {
			return nil, fmt.Errorf("CA pin from the cluster: %w", err)
		}
		pins = append(pins, pin)
	}
	return pins, nil
}

// rewriteCapability overwrites the file in place, so that it keeps its owner, mode and mounts. A temporary
// copy next to it preserves the secret until the write has succeeded.
func rewriteCapability(file string, c capability.Capability) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	backupFile := file + ".refreshed"
	line := c.Reveal() + "\n"
	if err := c.Save(backupFile); err != nil {
		return err
	}
	_, err = f.WriteString(line)
	if err = errors.Join(err, f.Truncate(int64(len(line))), f.Sync()); err != nil {
		return fmt.Errorf("%w: the capability is in %s", err, backupFile)
	}
	return os.Remove(backupFile)
}

// Balancers holds the addresses given with --balancer.
type Balancers []string

// ApplyTo replaces the capability's addresses with the load balancers' addresses, if any were
// given.
func (b Balancers) ApplyTo(c capability.Capability) (capability.Capability, error) {
	if len(b) == 0 {
		return c, nil
	}
	return c.AtBalancer(b)
}
