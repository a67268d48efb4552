package api

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/scheduler/internal/auth"
)

const defaultChanges = 100

// ListChanges lists who changed what, oldest first. A capability that is limited to some pools
// sees only their changes.
func (s *adminService) ListChanges(ctx context.Context, req *pb.ListChangesRequest) (*pb.ListChangesReply, error) {
	id := auth.From(ctx)
	limit := cmp.Or(int(min(req.Limit, maxPage)), defaultChanges)
	reply := &pb.ListChangesReply{}
	size := 0
	err := s.readState(ctx, req.Stale, func(st *fsm.State) {
		reply.Forgotten = st.ForgottenChanges()
		list := st.Changes(req.After)
		if req.Last {
			list = st.LastChanges()
		}
		for c := range list {
			if req.Last && (c.Number <= req.After || c.AtMs < req.SinceMs) {
				break
			}
			if c.AtMs < req.SinceMs || !id.SeesChange(c.Pool) {
				continue
			}
			size += proto.Size(c)
			if len(reply.Changes) == limit || size > maxPageBytes {
				if !req.Last {
					reply.NextAfter = reply.Changes[len(reply.Changes)-1].Number
				}
				break
			}
			reply.Changes = append(reply.Changes, c)
		}
	})
	if req.Last {
		slices.Reverse(reply.Changes)
	}
	return reply, err
}
