package client

import (
	"context"
	"sync"
	"time"

	"github.com/weirbuild/weir/internal/protocol/statename"
	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/pb"
)

// A sound node may compute a pool's report for longer than initialAnswerTimeout, and another try would
// begin from the start. The client tells that from an outage by asking the node for its status meanwhile.

// extendIfServing asks n for its status after delay. It calls extend if n can serve the report: a stale
// one if it answers at all, and any other if it leads or has heard from its leader meanwhile.
// The caller must call stop once n has answered the request.
func (p *pool) extendIfServing(ctx context.Context, n *node, req *pb.ReportPoolRequest, delay time.Duration, extend func()) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		if retry.Sleep(ctx, delay) != nil {
			return
		}
		s, err := pb.NewMembershipClient(n.conn).Status(p.outgoingContext(ctx), &pb.StatusRequest{})
		if err != nil {
			return // the usual timeout holds
		}
		hasHeardLeader := hasRecentLeader(s) && s.LastContactMs < delay.Milliseconds()
		if req.GetStale() || s.State == statename.NodeLeader || hasHeardLeader {
			extend()
		}
	})
	return func() {
		cancel()
		asking.Wait()
	}
}
