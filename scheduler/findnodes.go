package scheduler

import (
	"context"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/raftnode"
)

// maxSurveyed limits how many addresses a command on a stopped node asks.
const maxSurveyed = 64

// surveyOthers finds the other nodes for a command on a stopped node. Any one source may be outdated
// after a move, so it asks the join addresses, the node's last known peers, the given addresses, and
// then any addresses named in the answers.
func surveyOthers(ctx context.Context, cfg Config, more ...string) (reports []client.NodeReport, err error) {
	asked := map[string]bool{}
	for next := slices.Concat(cfg.Join, raftnode.StoredAddresses(cfg.DataDir), more); ; {
		var addresses []string
		for _, a := range next {
			if !asked[a] && len(asked) < maxSurveyed {
				asked[a] = true
				addresses = append(addresses, a)
			}
		}
		if len(addresses) == 0 {
			return reports, nil
		}
		answers, err := surveyNodes(ctx, cfg, addresses)
		if err != nil {
			return nil, err
		}
		reports = append(reports, answers...)
		next = namedAddresses(answers, raftnode.StoredNodeID(cfg.DataDir))
	}
}

// namedAddresses returns the reported addresses of the leader and of all members except self.
func namedAddresses(reports []client.NodeReport, self raftnode.NodeID) (addresses []string) {
	for _, r := range reports {
		if leader := r.Status.GetLeaderAddress(); leader != "" {
			addresses = append(addresses, leader)
		}
		for _, m := range r.Status.GetMembers() {
			if m.NodeId != string(self) {
				addresses = append(addresses, m.Address)
			}
		}
	}
	return addresses
}

func surveyNodes(ctx context.Context, cfg Config, addresses []string) ([]client.NodeReport, error) {
	node, err := cfg.loadNode(hclog.NewNullLogger())
	if err != nil {
		return nil, err
	}
	cl, err := client.NewWithCredentials(addresses, node.Dialing(), client.Options{Agent: "weir/" + cfg.Version})
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	return cl.Survey(ctx), nil
}
