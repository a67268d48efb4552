package raftnode

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/proto/mtls"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode/internal/transport"
)

// MembershipServer serves a node's Membership service. The server's interceptor authorizes calls;
// this type only checks that Hello and Join come from the node that they name.
type MembershipServer struct {
	pb.UnimplementedMembershipServer
	node *Node
}

// NewMembershipServer returns the service of one node.
func NewMembershipServer(n *Node) *MembershipServer { return &MembershipServer{node: n} }

// maxSkew is how far a joining node's clock may be from this one's.
const maxSkew = 30 * time.Second

// Hello describes this node and the cluster that it knows.
func (s *MembershipServer) Hello(ctx context.Context, r *pb.HelloRequest) (*pb.HelloReply, error) {
	if err := checkCallerName(ctx, r.Name); err != nil {
		return nil, err
	}
	s.node.noteHint(NodeID(r.NodeId), r.Address)
	now := time.Now()
	if skew := now.Sub(time.UnixMilli(r.NowMs)).Abs(); skew > maxSkew {
		return nil, status.Errorf(codes.FailedPrecondition, "the clocks of %s and %s differ by %v: correct them",
			r.Name, s.node.self.Name, skew.Round(time.Second))
	}
	st := s.node.Status()
	if r.ClusterId != "" && st.ClusterID != "" && r.ClusterId != string(st.ClusterID) {
		return nil, s.wrongCluster(r.ClusterId)
	}
	return &pb.HelloReply{
		NodeId: string(st.Self.ID), Name: st.Self.Name, Address: st.Self.Address, ClusterId: string(st.ClusterID),
		LeaderAddress: st.Leader.Address, LeaderName: st.Leader.Name, NowMs: now.UnixMilli(),
		BootstrapExpect: uint32(s.node.config.BootstrapExpect), Says: statusLine(st),
		Timings: s.node.profiles.own.toProto(),
	}, nil
}

// statusLine describes a node's state in one line. It leaves out what other nodes have answered to
// this node, because the caller asks those nodes itself.
func statusLine(s Status) string {
	switch {
	case s.ClusterID == "":
		return "empty, waiting for a cluster"
	case s.Ready:
		return fmt.Sprintf("%s of cluster %s, led by %s", s.State, s.ClusterID, s.Leader.Name)
	case s.State == statename.NodeJoining || s.State == statename.NodeWaiting:
		return fmt.Sprintf("empty, joining cluster %s", s.ClusterID)
	default:
		why, _, _ := strings.Cut(s.Why, answerSeparator)
		return fmt.Sprintf("%s of cluster %s, not ready: %s", s.State, s.ClusterID, why)
	}
}

// Join brings the calling node one step closer to being a voter. The node repeats the call until it
// is a voter.
func (s *MembershipServer) Join(ctx context.Context, r *pb.JoinRequest) (*pb.JoinReply, error) {
	if err := checkCallerName(ctx, r.Name); err != nil {
		return nil, err
	}
	if err := s.sameCluster(ctx); err != nil {
		return nil, err
	}
	if err := checkHostPort(r.Address); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	s.node.noteHint(NodeID(r.NodeId), r.Address)
	st := s.node.Status()
	reply := &pb.JoinReply{ClusterId: string(st.ClusterID), LeaderAddress: st.Leader.Address}
	if st.Leads {
		if err := s.node.mayJoin(NodeID(r.NodeId), r.Name, timingsOf(r.Timings)); err != nil {
			reply.Why = err.Error()
			// Report the refusal in the reply, not as an error, because the node asks four times a
			// second.
			return reply, nil
		}
	}
	voter, err := s.node.admitPeer(ctx, Peer{ID: NodeID(r.NodeId), Name: r.Name, Address: r.Address})
	switch {
	case errors.Is(err, ErrNoVote):
		reply.NoVote = true
	case errors.Is(err, ErrNotLeader) && st.Leader.ID == "":
		reply.Why = "no leader: " + statusLine(st)
	case errors.Is(err, ErrNotLeader):
		reply.Why = fmt.Sprintf("ask the leader, %s", st.Leader)
	case err != nil:
		reply.Why = err.Error()
	case !voter:
		reply.Why = "added as a non-voter, catching up"
	}
	reply.Added = voter || reply.NoVote
	return reply, nil
}

// Status describes the node.
func (s *MembershipServer) Status(context.Context, *pb.StatusRequest) (*pb.NodeStatus, error) {
	st := s.node.Status()
	reply := &pb.NodeStatus{
		NodeId: string(st.Self.ID), Name: st.Self.Name, Address: st.Self.Address, ClusterId: string(st.ClusterID),
		State: st.State, Term: st.Term, LeaderName: st.Leader.Name, LeaderAddress: st.Leader.Address,
		LastIndex: st.LastIndex, AppliedIndex: st.Applied, CommitIndex: st.Commit, LastContactMs: toMilliseconds(st.LastContact),
		Ready: st.Ready, Why: st.Why, Disk: st.Disk, Warning: st.Warning, Version: s.node.config.Version, Revision: s.node.config.Revision,
	}
	if r := s.node.raft.Load(); r != nil {
		reply.LastTerm = logEndOf(r).Term
	}
	if st.Snapshot.Index > 0 {
		reply.SnapshotIndex = st.Snapshot.Index
		reply.SnapshotMs = st.Snapshot.At.UnixMilli()
	}
	for _, m := range st.Members {
		reply.Members = append(reply.Members, m.toProto())
	}
	return reply, nil
}

// ListMembers lists the members as the leader knows them or, with stale, as this node does.
func (s *MembershipServer) ListMembers(ctx context.Context, r *pb.ListMembersRequest) (*pb.ListMembersReply, error) {
	if !r.Stale {
		if err := s.node.Verify(ctx); err != nil {
			return nil, s.toStatus(err)
		}
	}
	st := s.node.Status()
	reply := &pb.ListMembersReply{ClusterId: string(st.ClusterID), Term: st.Term}
	for _, m := range st.Members {
		reply.Members = append(reply.Members, m.toProto())
	}
	return reply, nil
}

// AddMember adds a non-voter or, if the request asks for a voter, promotes it once it has
// caught up.
func (s *MembershipServer) AddMember(ctx context.Context, r *pb.AddMemberRequest) (*pb.AddMemberReply, error) {
	p := Peer{ID: NodeID(r.NodeId), Name: r.Name, Address: r.Address}
	switch {
	case p.ID == "":
		return nil, status.Error(codes.InvalidArgument, "the node id is missing: give the one that the node reports")
	case !validName.MatchString(p.Name):
		return nil, status.Errorf(codes.InvalidArgument, "%q is not a node name: give the node's own --name", p.Name)
	}
	if err := checkHostPort(p.Address); err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	m, _ := s.node.findMember(r.NodeId) // an error only means that the node is not a member yet
	if m.Voter && !r.Voter {
		return nil, s.toStatus(fmt.Errorf("%w: %s is a voter already; to make it a non-voter, run 'weir raft demote %s'",
			ErrRefused, m.Peer, m.Name))
	}
	if stored, _ := s.node.storedPeer(p.ID); stored != p {
		if err := s.node.AddNonvoter(ctx, p); err != nil {
			return nil, s.toStatus(err)
		}
	}
	if r.Voter {
		if err := s.promoteWhenCaughtUp(ctx, p.ID); err != nil {
			return nil, s.toStatus(err)
		}
	}
	m, err := s.node.findMember(r.NodeId)
	if err != nil {
		return nil, s.toStatus(err)
	}
	return &pb.AddMemberReply{Member: m.toProto()}, nil
}

// promoteWhenCaughtUp tries until the member has caught up or ctx ends.
func (s *MembershipServer) promoteWhenCaughtUp(ctx context.Context, id NodeID) error {
	for {
		err := s.node.Promote(ctx, id)
		if !errors.Is(err, ErrRefused) {
			return err
		}
		select {
		case <-time.After(announceInterval):
		case <-ctx.Done():
			return fmt.Errorf("the member was added but does not vote yet; add it again to make it a voter: %w", err)
		}
	}
}

// RemoveMember removes a member.
func (s *MembershipServer) RemoveMember(ctx context.Context, r *pb.RemoveMemberRequest) (*pb.RemoveMemberReply, error) {
	if err := s.node.Remove(ctx, r.Member, r.Force); err != nil {
		return nil, s.toStatus(err)
	}
	return &pb.RemoveMemberReply{}, nil
}

// TransferLeadership transfers leadership and returns the new leader.
func (s *MembershipServer) TransferLeadership(ctx context.Context, r *pb.TransferLeadershipRequest) (*pb.TransferLeadershipReply, error) {
	if err := s.node.Transfer(ctx, r.To); err != nil {
		return nil, s.toStatus(err)
	}
	for {
		if leader, ok := s.node.Leader(); ok && (r.To != "" || leader.ID != s.node.self.ID) {
			return &pb.TransferLeadershipReply{Leader: leader.Name}, nil
		}
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return nil, status.FromContextError(ctx.Err()).Err()
		}
	}
}

// checkCallerName compares the name in a request with the caller's certificate.
func checkCallerName(ctx context.Context, name string) error {
	p, _ := peer.FromContext(ctx)
	own := certifiedName(p)
	if own == "" {
		return status.Error(codes.Unauthenticated, transport.ErrNotANode.Error())
	}
	if own != name {
		return status.Errorf(codes.PermissionDenied,
			"the certificate is for node %q, but the caller's name is %q: "+
				"start it with --name %s, or give it a certificate of its own", own, name, own)
	}
	return nil
}

// certifiedName returns the name in the verified certificate of a node, or "" for any other peer.
func certifiedName(p *peer.Peer) string {
	if p == nil {
		return ""
	}
	info, ok := p.AuthInfo.(credentials.TLSInfo)
	if !ok || len(info.State.VerifiedChains) == 0 || !mtls.IsNode(info.State.PeerCertificates[0]) {
		return ""
	}
	return mtls.NodeName(info.State.PeerCertificates[0])
}

// sameCluster refuses a caller that names another cluster.
func (s *MembershipServer) sameCluster(ctx context.Context) error {
	md, _ := metadata.FromIncomingContext(ctx)
	for _, theirs := range md.Get(reason.MetaClusterID) {
		switch own := s.node.currentClusterID(); {
		case own == "":
			return withReason(status.Newf(codes.Unavailable, "%s does not belong to a cluster yet", s.node.self), reason.Empty, nil)
		case theirs != string(own):
			return s.wrongCluster(theirs)
		}
	}
	return nil
}
