package health

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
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
	discountOlderLeader(report.GetZoneTolerance(), all.Nodes)
	return report.GetZoneTolerance()
}

// FetchAutopilotStatus returns the leader's report on the members and zones.
func FetchAutopilotStatus(ctx context.Context, e *cmdenv.Env, cl Cluster) (*pb.AutopilotStatus, error) {
	report, err := cl.Members().GetAutopilot(ctx, &pb.GetAutopilotRequest{})
	if len(report.GetZoneTolerance().GetSurvived()) == 0 {
		return report, err
	}
	all, err := StatusOfNodes(ctx, e, cl)
	if err != nil {
		return nil, err
	}
	discountOlderLeader(report.ZoneTolerance, all.Nodes)
	return report, nil
}

// discountOlderLeader counts no zone as survived if the leader runs release 0.6.0 or older. Such a leader
// does not check the nodes' room and copies.
func discountOlderLeader(z *pb.ZoneTolerance, nodes []*pb.StatusOfNode) {
	i := slices.IndexFunc(nodes, func(n *pb.StatusOfNode) bool {
		return n.Status.GetState() == statename.NodeLeader && n.Status.Storage == nil
	})
	if i < 0 || len(z.GetSurvived()) == 0 {
		return
	}
	z.NotSurvived = slices.Sorted(slices.Values(slices.Concat(z.NotSurvived, z.Survived)))
	z.Survived = nil
	advice := fmt.Sprintf("Upgrade %s: it leads with an older release, which does not check the nodes' room and copies.", NodeName(nodes[i]))
	z.Advice = strings.TrimSpace(z.Advice + " " + advice)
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
