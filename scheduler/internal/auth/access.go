package auth

import (
	"strings"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The methods in this file decide what a capability may do within an RPC that its kind is allowed
// to call. Their errors are refusals for the caller.

// SeesChange reports whether the caller may see audit entries about pool. An empty pool means
// entries about the whole cluster.
func (id Identity) SeesChange(pool string) bool {
	if pool == "" {
		return len(id.Pools) == 0
	}
	return id.InPool(pool)
}

// SeesShares reports whether the caller may see the clients' shares of a pool.
func (id Identity) SeesShares() bool {
	return id.Kind&methodRules[pb.AdminService_ShowPool_FullMethodName].may != 0
}

// MayUsePool refuses a pool that the capability is not for.
func (id Identity) MayUsePool(pool string) error {
	if id.InPool(pool) {
		return nil
	}
	return newRefusal(reason.Denied,
		"the capability is for pool %s, not for %s: ask for a capability that includes the pool (weir cap create)",
		strings.Join(id.Pools, ", "), pool)
}

// MayRunCluster refuses a capability that is limited to some pools. It guards the calls that affect
// the whole cluster, such as changes of members and clients.
func (id Identity) MayRunCluster() error {
	if len(id.Pools) == 0 {
		return nil
	}
	return newRefusal(reason.Denied,
		"this concerns the whole cluster, but the capability is only for pool %s: "+
			"ask for a capability without a pool (weir cap create)", strings.Join(id.Pools, ", "))
}

// MaySeeNodeSettings reports whether the caller may see the nodes' settings, which name buckets and addresses.
func (id Identity) MaySeeNodeSettings() bool {
	return id.Kind&(operators|Node) != 0 && id.MayRunCluster() == nil
}

// SubmitsFor returns the client on whose behalf a job is submitted. This is the capability's own
// client or, for an admin or operator, the client named by asked.
func (id Identity) SubmitsFor(asked string) (string, error) {
	switch {
	case id.Kind == Submit && (asked == "" || asked == id.Client):
		return id.Client, nil
	case id.Kind == Submit:
		return "", newRefusal(reason.Denied, "the capability submits for client %s, not for %s", id.Client, quoteTruncated(asked))
	case asked == "":
		return "", newRefusal(reason.Invalid, "%s capability belongs to no client: name one with --client", id.Kind)
	default:
		return asked, nil
	}
}

// MayMakeCapabilities refuses everyone but an admin, for requests that also make a capability.
func (id Identity) MayMakeCapabilities() error {
	if id.Kind == Admin {
		return nil
	}
	return newRefusal(reason.Denied, "only an admin capability can make capabilities: use one, or make none with --no-cap")
}
