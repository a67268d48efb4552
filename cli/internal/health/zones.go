package health

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// DescribeZoneTolerance says which zone the cluster could not lose, and what to do.
func DescribeZoneTolerance(z *pb.ZoneTolerance) []string {
	switch {
	case z == nil:
		return nil
	case len(z.NotSurvived) == 0:
		return []string{"The cluster survives the loss of any zone."}
	}
	text := "The cluster would not survive the loss of zone " + strings.Join(z.NotSurvived, " or ")
	if len(z.Survived) > 0 {
		text += ", only that of " + strings.Join(z.Survived, " or ")
	}
	return []string{ui.Clean(text + ". " + z.Advice)}
}

// FetchZoneTolerance returns nil if no node has a zone, or the leader does not tell.
func FetchZoneTolerance(ctx context.Context, cl *client.Client, all *pb.StatusOfNodes) *pb.ZoneTolerance {
	hasZone := func(n *pb.StatusOfNode) bool { return n.Status.GetZone() != "" }
	if !all.Quorum || !slices.ContainsFunc(all.Nodes, hasZone) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	report, _ := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{}) // the remarks say why there is no leader
	return report.GetZoneTolerance()
}
