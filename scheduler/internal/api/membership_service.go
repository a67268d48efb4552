package api

import (
	"cmp"
	"context"
	"fmt"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/autopilot"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// LogCopies reports on the node's copies of build logs.
type LogCopies interface {
	// Incomplete says why the node lacks logs that it should have, or returns "" if it has all.
	Incomplete() string
}

// FileCopies is like LogCopies, for artifacts and uploaded sources.
type FileCopies interface {
	Incomplete() string
}

// Self provides the facts about a node that Raft does not have.
type Self interface {
	// Describe adds to the node's status.
	Describe(*pb.NodeStatus)
	// ReportSettings returns the settings that a replacement of the node needs, or nil.
	ReportSettings() *pb.NodeSettings
	// GatherFacts asks the members for the facts that decide which nodes may be stopped or lost. It
	// must be called on the leader.
	GatherFacts(ctx context.Context, votesOnly bool) (stopcheck.StopFacts, error)
	// ReadLog sends the lines of the node's own log that have at least the given level.
	ReadLog(ctx context.Context, level string, follow bool, send func(*pb.NodeLog) error) error
	// Diagnose sends files for a support request.
	Diagnose(ctx context.Context, send func(*pb.DiagnosticData) error) error
}

// membership wraps the Raft node's service, and adds the facts that Raft does not have.
type membership struct {
	pb.MembershipServer
	self   Self
	logs   LogCopies
	files  FileCopies
	pilot  *autopilot.Pilot
	pins   func() []string
	record func(context.Context, *pb.RecordChange) error
}

// Membership returns the service of a Raft node.
func Membership(n *raftnode.Node, self Self, pilot *autopilot.Pilot) pb.MembershipServer {
	return &membership{MembershipServer: raftnode.NewMembershipServer(n), self: self, pilot: pilot}
}

// Status describes the node. A node that lacks build logs or stored files is not ready.
func (m *membership) Status(ctx context.Context, req *pb.StatusRequest) (*pb.NodeStatus, error) {
	status, err := m.MembershipServer.Status(ctx, req)
	if err == nil {
		m.self.Describe(status)
		if req.GetWithSettings() && auth.From(ctx).MaySeeNodeSettings() {
			status.Settings = m.self.ReportSettings()
		}
		if why := cmp.Or(m.logs.Incomplete(), m.files.Incomplete()); status.Ready && why != "" {
			status.Ready = false
			status.Why = why
		}
	}
	return status, err
}

func (m *membership) ListMembers(ctx context.Context, req *pb.ListMembersRequest) (*pb.ListMembersReply, error) {
	list, err := m.MembershipServer.ListMembers(ctx, req)
	if err != nil {
		return nil, err
	}
	list.CaPins = m.pins()
	if req.CheckStop && !req.Stale {
		facts, err := m.self.GatherFacts(ctx, req.VotesOnly)
		if err != nil {
			return nil, err
		}
		list.Members = facts.Members
		list.StopChecks = facts.CheckStops()
		for _, member := range list.Members { // the caller may be unable to ask such a node itself
			member.Shortage = facts.Statuses[member.NodeId].GetShortage()
		}
	}
	return list, nil
}

func (m *membership) ChangeGossipKeys(ctx context.Context, req *pb.ChangeGossipKeysRequest) (*pb.GossipKeys, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	return m.MembershipServer.ChangeGossipKeys(ctx, req)
}

func (m *membership) ReadNodeLog(req *pb.ReadNodeLogRequest, s pb.Membership_ReadNodeLogServer) error {
	if err := auth.From(s.Context()).MayRunCluster(); err != nil {
		return err
	}
	return m.self.ReadLog(s.Context(), req.Level, req.Follow, s.Send)
}

func (m *membership) Diagnose(_ *pb.DiagnoseRequest, s pb.Membership_DiagnoseServer) error {
	if err := auth.From(s.Context()).MayRunCluster(); err != nil {
		return err
	}
	return m.self.Diagnose(s.Context(), s.Send)
}

func (m *membership) AddMember(ctx context.Context, req *pb.AddMemberRequest) (*pb.AddMemberReply, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	reply, err := m.MembershipServer.AddMember(ctx, req)
	if err != nil {
		return nil, err
	}
	return reply, m.pilot.Added(ctx, raftnode.NodeID(req.NodeId), req.Voter)
}

func (m *membership) RemoveMember(ctx context.Context, req *pb.RemoveMemberRequest) (*pb.RemoveMemberReply, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	if req.Force {
		return m.MembershipServer.RemoveMember(ctx, req)
	}
	facts, err := m.self.GatherFacts(ctx, false)
	if err != nil {
		return nil, err
	}
	if why := facts.ObjectToRemoval(req.Member); why != "" {
		return nil, &fsm.Refusal{Kind: fsm.Refused, Message: why}
	}
	var reply *pb.RemoveMemberReply
	err = m.pilot.RemoveWithStandby(ctx, req.Member, func() (err error) {
		reply, err = m.MembershipServer.RemoveMember(ctx, req)
		return err
	})
	return reply, err
}

// MembersChanged records a change of the members in the audit, with who asked for it: an
// operator, or the node itself.
func (s *Server) MembersChanged(ctx context.Context, c raftnode.MemberChange) error {
	if auth.From(ctx).Kind == 0 { // there is no caller: the leader has changed its own address
		ctx = auth.With(ctx, auth.Identity{Kind: auth.Node, Node: c.Member.Name, Remote: c.Member.Address})
	}
	return unrecordedChangeError(s.recordChange(ctx, &pb.RecordChange{Action: "member." + c.Action, Target: c.Member.Name, Detail: c.Detail}))
}

// unrecordedChangeError returns the error for a change that was made but not recorded. It reports an
// unknown outcome, so that no caller assumes that the change did not happen.
func unrecordedChangeError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("the members were changed, but `weir audit` may not show it: %w: %w", raftnode.ErrUnknownOutcome, err)
}

func (m *membership) TransferLeadership(ctx context.Context, req *pb.TransferLeadershipRequest) (*pb.TransferLeadershipReply, error) {
	if err := auth.From(ctx).MayRunCluster(); err != nil {
		return nil, err
	}
	if m.record != nil { // record the transfer first, while this node still leads
		if err := m.record(ctx, &pb.RecordChange{Action: "leadership.transfer", Target: req.To, Detail: "asked for"}); err != nil {
			return nil, err
		}
	}
	return m.MembershipServer.TransferLeadership(ctx, req)
}
