package client

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"

	"github.com/weirbuild/weir/internal/protocol/release"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// CheckNodeRelease returns a refusal if the node that answers is too old for this client, or for a job's features. It
// remembers a success. Submit calls it if necessary; an earlier call, beside other work, saves Submit that round trip.
func (c *Client) CheckNodeRelease(ctx context.Context, required jobkind.Features) error {
	if c.pool.nodeLevel.Load() >= required.Level() {
		return nil
	}
	node, err := c.Members().Status(ctx, &pb.StatusRequest{})
	switch {
	case err != nil:
		return err
	case node.FeatureLevel < release.BaseLevel:
		return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
			"node %s runs weir %s, which is too old for this program: %s", node.Name, node.Version, release.UpgradeAdvice))
	case node.FeatureLevel < required.Level():
		return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
			"node %s runs weir %s, which does not support %v: upgrade the nodes and workers, or submit with the nodes' release",
			node.Name, node.Version, required.Above(node.FeatureLevel)))
	}
	c.pool.nodeLevel.Store(node.FeatureLevel)
	return nil
}

// checkSubmit keeps a job away from a node of an early release, which would accept the job and ignore its options.
// A job that needs no feature is safe with any node, and is spared the round trip.
func (c *Client) checkSubmit(ctx context.Context, req *pb.SubmitRequest) error {
	required := jobkind.Required(req.GetSpec())
	if required == 0 {
		return nil
	}
	return c.CheckNodeRelease(ctx, required)
}
