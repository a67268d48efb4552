package client

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// aboutLevel is the feature level from which jobs have a name, and can be searched.
const aboutLevel = 12

// SupportsAbout reports whether the cluster stores SubmitRequest.About. If the cluster does not,
// Submit refuses requests that set About.
func (c *Client) SupportsAbout(ctx context.Context) (bool, error) {
	level, err := c.awaitLevel(ctx, aboutLevel, 0)
	return level >= aboutLevel, err
}

// checkAbout refuses a name, ref or link that a node of an older release would ignore.
func (c *Client) checkAbout(ctx context.Context, about *pb.JobAbout) error {
	if proto.Size(about) == 0 {
		return nil
	}
	level, err := c.awaitLevel(ctx, aboutLevel, featureLevelTimeout)
	if err != nil || level >= aboutLevel {
		return err
	}
	return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
		"the cluster does not support --name, --ref or --link: "+
			"upgrade all of its nodes to a release with feature level %d (weir status shows theirs), or submit the job without them",
		aboutLevel))
}

// checkFiltersApplied refuses the answer of an older node that has ignored a filter.
func checkFiltersApplied(args, reply any) error {
	req, _ := args.(*pb.ListJobsRequest)
	list, _ := reply.(*pb.ListJobsReply)
	usesNewFilter := req.GetUnrunnable() || cmp.Or(req.GetSearch(), req.GetName(), req.GetRef(), req.GetWorker()) != ""
	if !usesNewFilter || list.GetFilterLevel() >= aboutLevel {
		return nil
	}
	return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
		"the cluster cannot search jobs, or select them by name, ref or worker: "+
			"upgrade its nodes to a release with feature level %d (weir status shows theirs)",
		aboutLevel))
}
