package health

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// DescribeZoneTolerance says which zones the cluster could not afford to lose, and what to do about
// that.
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

// DescribeMixedBuckets returns a remark if the nodes use different buckets, unless the advice on
// zones already says so.
func DescribeMixedBuckets(all *pb.StatusOfNodes) []string {
	text := StopFactsOf(all, false).DescribeMixedBuckets()
	if text == "" || strings.Contains(all.ZoneTolerance.GetAdvice(), text) {
		return nil
	}
	return []string{ui.Clean(text)}
}

// FetchZoneTolerance asks the leader which zones the cluster can lose. It returns nil if no node
// has a zone, or if the leader does not answer.
func FetchZoneTolerance(ctx context.Context, cl *client.Client, all *pb.StatusOfNodes) *pb.ZoneTolerance {
	hasZone := func(n *pb.StatusOfNode) bool { return n.Status.GetZone() != "" }
	if !all.Quorum || !slices.ContainsFunc(all.Nodes, hasZone) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, StopCheckTimeout)
	defer cancel()
	// Ignore the error: other remarks already say why there is no leader.
	report, _ := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	return report.GetZoneTolerance()
}

// WarnOfLastThirdZone returns a warning if a member, given by name or id, is the only node of one of three zones.
func WarnOfLastThirdZone(report *pb.AutopilotStatus, nameOrID string) string {
	var leaving *pb.MemberHealth
	remaining := map[string]bool{}
	for _, m := range report.GetMembers() {
		if m.Name == nameOrID || m.Role.GetNodeId() == nameOrID {
			leaving = m
		} else if m.Role.GetZone() != "" {
			remaining[m.Role.Zone] = true
		}
	}
	zone := leaving.GetRole().GetZone()
	if zone == "" || remaining[zone] || len(remaining) != stopcheck.MinSafeZones-1 {
		return ""
	}
	return ui.Clean(fmt.Sprintf("%s is the only node of zone %s. "+
		"Without it, the loss of one zone can stop the cluster, until you add a node in a third zone.",
		leaving.Name, zone))
}
