package client

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/retry"
	"github.com/weirbuild/weir/proto/jobkind"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

const (
	// oldestLevel is the feature level of the first release.
	oldestLevel = 6
	// featureLevelTimeout is how long to wait for the cluster's feature level to rise. The leader
	// raises it a moment after the last member has started.
	featureLevelTimeout = 3 * time.Second
	levelPollInterval   = 100 * time.Millisecond
)

// Unsupported returns the given features that the cluster does not understand, because one of
// its nodes runs an older release. Submit refuses a job that uses one. Call Unsupported to leave
// out an option that a job can do without.
func (c *Client) Unsupported(ctx context.Context, wanted jobkind.Features) (jobkind.Features, error) {
	return c.awaitFeatures(ctx, wanted, 0)
}

// checkSubmit refuses a request if the cluster is too old for a part of it, and would ignore that
// part.
func (c *Client) checkSubmit(ctx context.Context, req *pb.SubmitRequest) error {
	if err := c.checkFeatures(ctx, req.GetSpec()); err != nil {
		return err
	}
	return c.checkAbout(ctx, req.GetAbout())
}

// checkFeatures refuses a job with an option that the cluster does not understand. A node of an
// older release would accept the job and ignore the option.
func (c *Client) checkFeatures(ctx context.Context, spec *pb.JobSpec) error {
	lacking, err := c.awaitFeatures(ctx, jobkind.Required(spec), featureLevelTimeout)
	if err != nil || lacking == 0 {
		return err
	}
	return newRefusal(codes.FailedPrecondition, reason.Refused, fmt.Sprintf(
		"the cluster does not support %v: "+
			"upgrade all of its nodes to a release with feature level %d (weir status shows theirs), or submit the job without that",
		lacking, lacking.Level()))
}

// newRefusal returns an error in the format of a node's refusal, for a call that the client refuses
// locally.
func newRefusal(code codes.Code, why, message string) error {
	refusal, err := status.New(code, message).WithDetails(&errdetails.ErrorInfo{Reason: why, Domain: reason.Domain})
	if err != nil {
		return err
	}
	return refusal.Err()
}

// awaitFeatures returns the wanted features that the cluster lacks.
func (c *Client) awaitFeatures(ctx context.Context, wanted jobkind.Features, wait time.Duration) (jobkind.Features, error) {
	level, err := c.awaitLevel(ctx, wanted.Level(), wait)
	if err != nil {
		return 0, err
	}
	return wanted.Above(level), nil
}

// awaitLevel returns the cluster's feature level. If the answering node supports the wanted level
// but the cluster has not agreed on it yet, awaitLevel polls for up to wait. A node without a
// leader may not know the cluster's level, so its answer is retried like an outage.
func (c *Client) awaitLevel(ctx context.Context, wanted uint32, wait time.Duration) (uint32, error) {
	if known := max(c.pool.level.Load(), oldestLevel); known >= wanted {
		return known, nil
	}
	t := c.newRetryState(ctx)
	defer t.stop()
	var deadline time.Time
	for {
		node, err := c.Members().Status(ctx, &pb.StatusRequest{})
		if err != nil {
			return 0, err
		}
		agreed := max(node.AgreedLevel, oldestLevel)
		switch {
		case agreed >= wanted:
			c.pool.level.Store(node.AgreedLevel)
			return agreed, nil
		case node.FeatureLevel < wanted:
			return agreed, nil
		case !hasRecentLeader(node):
			if n, err := c.pool.readyNode(t.ctx); err == nil {
				c.pool.deprioritizeNode(n) // another node may have a leader
			}
			if err := status.Errorf(codes.Unavailable, "node %s knows no leader", node.Name); !t.pauseForRetry(err) {
				return 0, c.explainUnavailable(ctx, err)
			}
			continue
		case deadline.IsZero():
			deadline = time.Now().Add(wait)
		}
		if !time.Now().Before(deadline) {
			return agreed, nil
		}
		if retry.Sleep(ctx, levelPollInterval) != nil {
			return 0, status.FromContextError(ctx.Err()).Err()
		}
	}
}
