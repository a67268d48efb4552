package client

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// NewRequestKey returns a key for one submit and its retries.
func NewRequestKey(now time.Time) *pb.RequestKey {
	return &pb.RequestKey{Id: rand.Text(), CreatedMs: now.UnixMilli()}
}

// Submit makes one job. It adds a request key if there is none and uses the same key for
// every retry.
func (c *Client) Submit(ctx context.Context, req *pb.SubmitRequest) (*pb.SubmitReply, error) {
	if req.Key == nil {
		req.Key = NewRequestKey(time.Now())
	}
	return c.Jobs().Submit(ctx, req)
}
