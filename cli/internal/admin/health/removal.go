package health

import (
	"context"
	"slices"
	"time"

	"github.com/weirbuild/weir/cli/internal/cmdenv"
	"github.com/weirbuild/weir/cli/internal/ui"
	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// StandbyReadyDelay is how long after stable-after a standby may take to report that it is ready.
const StandbyReadyDelay = 2 * time.Second

// RemoveMember asks the cluster to remove a node. A leader first transfers the leadership, and the next
// leader counts stable-after from its election. If that leader refuses, RemoveMember therefore waits
// for that time and asks once more. before is autopilot's report from before the call, or nil.
func RemoveMember(
	ctx context.Context,
	e *cmdenv.Env,
	members pb.MembershipClient,
	req *pb.RemoveMemberRequest,
	before *pb.AutopilotStatus,
) error {
	_, err := members.RemoveMember(ctx, req)
	if client.Reason(err) != reason.Refused || req.Force || !isLeader(before, req.Member) {
		return err
	}
	after, _ := members.GetAutopilot(ctx, &pb.GetAutopilotRequest{}) // without a report, the refusal stands
	hasStandby := slices.ContainsFunc(after.GetMembers(), func(m *pb.MemberHealth) bool {
		return !m.Voter && m.Health != statename.MemberSilent
	})
	if !hasStandby || isLeader(after, req.Member) {
		return err
	}
	wait := time.Duration(after.Settings.GetStableAfterMs())*time.Millisecond + StandbyReadyDelay
	e.PrintStatus("%s no longer leads; waiting %v, until the new leader has seen a standby work for stable-after",
		ui.Clean(findInReport(before, req.Member).Name), wait)
	if err := retry.Sleep(ctx, wait); err != nil {
		return err
	}
	_, err = members.RemoveMember(ctx, req)
	return err
}

func isLeader(report *pb.AutopilotStatus, nameOrID string) bool {
	return findInReport(report, nameOrID).GetLeader()
}

// findInReport returns a member's part of autopilot's report, or nil.
func findInReport(report *pb.AutopilotStatus, nameOrID string) *pb.MemberHealth {
	for _, m := range report.GetMembers() {
		if m.Name == nameOrID || m.Role.GetNodeId() == nameOrID {
			return m
		}
	}
	return nil
}
