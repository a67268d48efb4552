package client

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// Events calls the function each with batches of the cluster's events, in order and without
// duplicates. If a node fails, Events continues with another node. It starts at req.From and
// req.Skip and advances both after each batch, so that a later call can resume there. A batch
// without events only reports progress. Events fails with reason.Expired once no node keeps the
// requested events.
func (c *Client) Events(ctx context.Context, req *pb.WatchEventsRequest, each func(*pb.Events) error) error {
	forgetful := 0 // nodes that did not have the next events
	for {
		err := c.streamEvents(ctx, req, each, &forgetful)
		if err == nil {
			return nil
		}
		forgetful++
		if Reason(err) != reason.Expired || forgetful >= len(c.pool.nodes) {
			return fmt.Errorf("watch events: %w", err)
		}
	}
}

func (c *Client) streamEvents(ctx context.Context, req *pb.WatchEventsRequest, each func(*pb.Events) error, forgetful *int) error {
	return c.streamWithRetries(ctx, pb.JobService_WatchEvents_FullMethodName, false, func(ctx context.Context, alive func()) error {
		ctx, leave := context.WithCancel(ctx)
		defer leave()
		s, err := c.Jobs().WatchEvents(ctx, proto.CloneOf(req))
		if err != nil {
			return err
		}
		for first := true; ; first = false {
			batch, err := s.Recv()
			if err != nil {
				return err
			}
			if !first || len(batch.Events) > 0 {
				// An empty first batch does not show that the cluster works: any node can send it.
				alive()
			}
			*forgetful = 0
			if err := each(batch); err != nil {
				return &callerError{err}
			}
			req.From = batch.From
			req.Skip = batch.Skip
		}
	})
}
