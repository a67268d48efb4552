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

// CheckNodeRelease returns a refusal if the node that answers is too old for this client. After one success it
// asks no more. Submit calls it if necessary; an earlier call, beside other work, saves Submit that round trip.
func (c *Client) CheckNodeRelease(ctx context.Context) error {
	if c.pool.isReleaseChecked.Load() {
		return nil
	}
	node, err := c.Members().Status(ctx, &pb.StatusRequest{})
	if err != nil {
		return err
	}
	if node.FeatureLevel < release.BaseLevel {
		return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
			"node %s runs weir %s, which is too old for this program: %s", node.Name, node.Version, release.UpgradeAdvice))
	}
	c.pool.isReleaseChecked.Store(true)
	return nil
}

// checkSubmit keeps a job away from a node of an early release, which would accept the job and ignore its options.
// A job that needs no feature is safe with any node, and is spared the round trip.
func (c *Client) checkSubmit(ctx context.Context, req *pb.SubmitRequest) error {
	if jobkind.Required(req.GetSpec()) == 0 {
		return nil
	}
	return c.CheckNodeRelease(ctx)
}
