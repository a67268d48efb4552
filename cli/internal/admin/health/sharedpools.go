package health

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// DescribeIsolation says in one line whether a connected worker isolates the jobs of different
// clients from each other.
func DescribeIsolation(w *pb.Worker) string {
	switch {
	case w.ClientIsolation == nil:
		return "unknown: only newer workers and nodes say whether they are kept apart"
	case len(w.ClientIsolation.Gaps) == 0:
		return "kept apart"
	}
	return "not kept apart: " + ui.Clean(strings.Join(w.ClientIsolation.Gaps, "; "))
}

// DescribeSharedPools returns a remark for each pool that has several clients and also workers that
// do not isolate clients from each other. It leaves out what the caller may not see.
func DescribeSharedPools(ctx context.Context, cl *client.Client, workers []*pb.Worker) (remarks []string) {
	open := map[string][]string{} // names of the workers without isolation, by pool
	for _, w := range workers {
		if len(w.ClientIsolation.GetGaps()) > 0 {
			open[w.Pool] = append(open[w.Pool], w.Name)
		}
	}
	if len(open) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, listWorkersTimeout)
	defer cancel()
	grants := listSubmitRights(ctx, cl)
	for _, pool := range slices.Sorted(maps.Keys(open)) {
		clients := map[string]bool{}
		for _, c := range grants {
			if len(c.Pools) == 0 || slices.Contains(c.Pools, pool) {
				clients[c.Client] = true
			}
		}
		if len(clients) > 1 {
			remarks = append(remarks,
				fmt.Sprintf("Pool %s has %d clients, and %s keep them apart: unless they trust each other, use --teams. "+
					"See weir worker show %[1]s %[4]s",
					pool, len(clients), ui.Count(len(open[pool]), "worker does not", "workers do not"), open[pool][0]))
		}
	}
	return remarks
}

// listSubmitRights returns all submit capabilities. If the caller may not list capabilities, it
// assumes that every client may use all pools.
func listSubmitRights(ctx context.Context, cl *client.Client) (rights []*pb.Capability) {
	if list, err := cl.Admin().ListCapabilities(ctx, &pb.ListCapabilitiesRequest{}); err == nil {
		return slices.DeleteFunc(list.Capabilities, func(c *pb.Capability) bool { return c.Kind != pb.CapabilityKind_CAPABILITY_SUBMIT })
	}
	list, _ := cl.Admin().ListClients(ctx, &pb.ListClientsRequest{}) // if this fails too, no remark is printed
	for _, c := range list.GetClients() {
		rights = append(rights, &pb.Capability{Client: c.Name})
	}
	return rights
}

// WarnOfSharedPools prints the remarks of DescribeSharedPools for the given pools, or for all pools
// if none are given.
func WarnOfSharedPools(ctx context.Context, e *cmdenv.Env, cl *client.Client, pools []string) {
	workers := slices.DeleteFunc(VisibleWorkers(ctx, cl, true), func(w *pb.Worker) bool {
		return len(pools) > 0 && !slices.Contains(pools, w.Pool)
	})
	for _, remark := range DescribeSharedPools(ctx, cl, workers) {
		e.PrintStatus("warning: %s", remark)
	}
}
