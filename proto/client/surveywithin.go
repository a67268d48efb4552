package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/weirbuild/weir/proto/pb"
)

// SurveyWithin asks every node in the capability for its status, like Survey, but gives each node
// up to timeout to connect and to answer. It asks no other members.
func (c *Client) SurveyWithin(ctx context.Context, timeout time.Duration) []NodeReport {
	c.pool.awaitNames(ctx)
	reports := make([]NodeReport, len(c.pool.nodes))
	var asking sync.WaitGroup
	for i, n := range c.pool.nodes {
		asking.Go(func() {
			status, err := c.pool.fetchStatusWithin(ctx, n, timeout)
			reports[i] = NodeReport{Address: n.addr, Status: status, Err: err, isBalancer: n.isBalancer}
		})
	}
	asking.Wait()
	return reports
}

func (p *pool) fetchStatusWithin(ctx context.Context, n *node, timeout time.Duration) (*pb.NodeStatus, error) {
	ctx, cancel := p.line.withTimeout(ctx, timeout, delaysPerStep)
	defer cancel()
	if err := n.awaitFirstConnection(ctx, timeout); err != nil {
		return nil, err
	}
	status, err := pb.NewMembershipClient(n.conn).Status(p.outgoingContext(ctx), &pb.StatusRequest{})
	if err != nil && context.Cause(ctx) == errLate {
		err = fmt.Errorf("connected, but it does not answer within %v", timeout)
	}
	return status, err
}
