package web

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// holderTimeout is how long a page waits to learn who holds a capability.
const holderTimeout = time.Second

var errCannotRead = errors.New("this capability cannot read jobs: use a submit, read, operator or admin capability")

// holder describes the owner of a connection's capability. It decides only what the pages offer;
// the cluster decides what is allowed.
type holder struct {
	kind string // "" if unknown; the pages then assume that it may read everything
	name string // shown in the page header; "" for a client whose name is not known yet
}

// claimedHolder returns what a capability says about itself.
func claimedHolder(c capability.Capability) holder {
	h := holder{kind: c.Param(capability.ParamKind), name: c.Param(capability.ParamClient)}
	if h.kind != "submit" && h.name == "" {
		h.name = h.kind
		if pool := c.Param(capability.ParamPool); pool != "" {
			h.name += ", pool " + pool
		}
	}
	return h
}

func (c *connection) holder() holder { return *cmp.Or(c.known.Load(), &holder{}) }

// verifyHolder asks the cluster whether it accepts the capability, and how much it may read.
func (c *connection) verifyHolder(ctx context.Context, claimed holder) error {
	_, err := c.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{Stale: true})
	if client.Reason(err) == reason.Unauthenticated { // retry at the leader, since only it knows every capability
		_, err = c.client.Admin().ListWorkers(ctx, &pb.ListWorkersRequest{})
	}
	if client.Reason(err) == reason.Denied {
		if _, err = listPools(ctx, c); client.Reason(err) == reason.Denied {
			return errCannotRead
		}
		claimed.kind = "submit"
	}
	if err == nil {
		c.known.Store(&claimed)
	}
	return err
}

// holderName returns the name to show in the page header. Older submit capabilities do not name
// their client, so it takes the name from one of the client's jobs.
func (c *connection) holderName(ctx context.Context) string {
	h := c.holder()
	if h.kind == "submit" && h.name == "" {
		list, _ := cachedQuery(ctx, c, "own job", func(ctx context.Context, cl *client.Client) (*pb.ListJobsReply, error) {
			return findJobs(ctx, cl, &pb.ListJobsRequest{Limit: 1, Stale: true})
		})
		if jobs := list.GetJobs(); len(jobs) > 0 {
			h.name = jobs[0].Client
			c.known.Store(&h)
		}
	}
	return cmp.Or(h.name, h.kind)
}
