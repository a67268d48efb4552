package api

import (
	"context"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/stopcheck"
)

// obedient is a fake Raft node that accepts every change of membership at once.
type obedient struct {
	pb.UnimplementedMembershipServer
}

func (obedient) AddMember(context.Context, *pb.AddMemberRequest) (*pb.AddMemberReply, error) {
	return &pb.AddMemberReply{}, nil
}

func (obedient) RemoveMember(context.Context, *pb.RemoveMemberRequest) (*pb.RemoveMemberReply, error) {
	return &pb.RemoveMemberReply{}, nil
}

// The leader changes the membership, but loses its leadership before it records the change in the
// audit. The call must not be retried at the next leader, where the member would already be removed
// or added.
func TestChangeOfMembersThatIsNotRecorded(t *testing.T) {
	if err := unrecordedChangeError(raftnode.ErrNotLeader); reasonFor(err) != reason.UnknownOutcome || mayRepeat(err) {
		t.Errorf("the answer is %v", err)
	}
	if err := unrecordedChangeError(nil); err != nil {
		t.Errorf("a change that was recorded: %v", err)
	}
}

// soleHolder is a fake leader that reports that n1 has the only copies of three logs.
type soleHolder struct{ Self }

func (soleHolder) GatherFacts(context.Context, bool) (stopcheck.StopFacts, error) {
	return stopcheck.StopFacts{
		Members: []*pb.Member{{NodeId: "1", Name: "n1", Suffrage: "voter"}, {NodeId: "2", Name: "n2", Suffrage: "voter"}},
		Copies:  &stopcheck.Copies{Logs: []stopcheck.LogGroup{{Count: 3, Holders: []string{"1"}}}},
	}, nil
}

func TestMemberWithTheOnlyCopyOfLogsIsKept(t *testing.T) {
	m := &membership{MembershipServer: obedient{}, self: soleHolder{}}
	ctx := auth.With(t.Context(), auth.Identity{Kind: auth.Admin})
	_, err := m.RemoveMember(ctx, &pb.RemoveMemberRequest{Member: "n1"})
	if err == nil || !strings.Contains(err.Error(), "only copies of some build logs (3)") {
		t.Errorf("removed: %v", err)
	}
	if _, err := m.RemoveMember(ctx, &pb.RemoveMemberRequest{Member: "n1", Force: true}); err != nil {
		t.Errorf("with force: %v", err)
	}
}
