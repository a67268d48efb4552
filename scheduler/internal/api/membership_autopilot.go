package api

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

func (m *membership) GetAutopilot(ctx context.Context, req *pb.GetAutopilotRequest) (*pb.AutopilotStatus, error) {
	status, err := m.pilot.Report(ctx)
	if err != nil {
		return nil, err
	}
	facts, err := m.self.GatherFacts(ctx, false)
	if err != nil {
		return nil, err
	}
	status.FailureTolerance = uint32(facts.CountSpareVoters())
	status.ZoneTolerance = facts.CheckZones()
	if req.GetWithSettings() && auth.From(ctx).MaySeeNodeSettings() {
		status.LastSettings = m.pilot.LastSettings()
	}
	return status, nil
}

func (m *membership) SetAutopilot(ctx context.Context, req *pb.AutopilotSettings) (*pb.AutopilotSettings, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	s, err := m.pilot.Set(ctx, req)
	if err != nil {
		return nil, err
	}
	detail := fmt.Sprintf("stable-after=%v remove-dead-after=%v min-voters=%d leader-zone=%s",
		time.Duration(s.GetStableAfterMs())*time.Millisecond,
		time.Duration(s.GetRemoveDeadAfterMs())*time.Millisecond, s.GetMinVoters(), strings.Join(s.LeaderZones, ","))
	return s, m.record(ctx, &pb.RecordChange{Action: "autopilot.set", Detail: detail})
}

func (m *membership) SetVote(ctx context.Context, req *pb.SetVoteRequest) (*pb.MemberHealth, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	return m.pilot.SetVote(ctx, req)
}
