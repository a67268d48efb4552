package api

import (
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/auth"
	"github.com/weirbuild/weir/scheduler/internal/leader"
)

// confirmWorker returns who opened a worker's stream that this node serves. If the node did not
// know the token when the stream was opened, it checks the token now: the node may have become
// the leader in between.
func (c *common) confirmWorker(ctx context.Context, method, pool, name string) (leader.Caller, error) {
	if auth.From(ctx).Kind == auth.Unverified {
		var err error
		if ctx, err = c.Guard.Confirm(ctx, method); err != nil {
			return leader.Caller{}, err
		}
		if err := checkWorkerPool(ctx, pool, name); err != nil {
			return leader.Caller{}, err
		}
	}
	return callerOf(ctx), nil
}

// route says what happens to a worker's stream on this node.
type route struct {
	here     bool
	relay    *raftnode.Peer // if set, relay the stream to this leader
	redirect *pb.Redirect   // if set, send this redirect to the worker
}

func (c *common) routeWorker(ctx context.Context, wantsRelay bool) route {
	if c.Forwarder.Leads() {
		return route{here: true}
	}
	leader, ok := c.Forwarder.Leader()
	if ok && leader.Name == c.Name { // elected, but not leading yet
		ok = false
	}
	redirect := &pb.Redirect{Addresses: c.memberAddresses(), Why: fmt.Sprintf("node %s is not the leader and knows none", c.Name)}
	if ok {
		redirect.Leader = leader.Address
		redirect.Why = fmt.Sprintf("node %s is the leader, not %s", leader.Name, c.Name)
	}
	if ok && wantsRelay && auth.From(ctx).RelayedBy == "" { // never relay a stream twice
		return route{relay: &leader}
	}
	return route{redirect: redirect}
}

// relayToLeader passes a worker's stream on to the leader.
func (c *common) relayToLeader(stream grpc.ServerStream, leader raftnode.Peer, name string, first proto.Message) error {
	to, err := c.Forwarder.routeTo(leader)
	if err != nil {
		return err
	}
	out := metadata.AppendToOutgoingContext(c.Forwarder.outgoingContext(stream.Context()), reason.MetaRelayedBy, c.Name)
	return c.Forwarder.proxyStream(stream, to, out, name, methods()[name], first)
}

func callerOf(ctx context.Context) leader.Caller {
	id := auth.From(ctx)
	return leader.Caller{CapabilityID: id.Capability, Remote: id.Remote, RelayedBy: id.RelayedBy, Cluster: id.Cluster}
}
