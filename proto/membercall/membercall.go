// Package membercall names the operator's calls that take many round trips between the members. Nodes and
// clients must agree on them, since both allow them timelimit.MemberCall.
package membercall

import "github.com/weirbuild/weir/proto/pb"

// IsLong reports whether a request makes the leader poll or change the members.
func IsLong(request any) bool {
	switch r := request.(type) {
	case *pb.ListMembersRequest:
		return r.GetCheckStop() && !r.GetStale()
	case *pb.AddMemberRequest, *pb.RemoveMemberRequest, *pb.SetVoteRequest, *pb.TransferLeadershipRequest,
		*pb.GetAutopilotRequest, *pb.AutopilotSettings, *pb.SetTimeRequest:
		return true
	}
	return false
}
