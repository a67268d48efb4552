package client

import (
	"context"
	"fmt"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// One of a capability's addresses may lead to another cluster with the same CA, for example after a
// machine was reused. That cluster refuses the capability. So the client asks the other addresses
// before it believes such a refusal.

// foreignError is a refusal of the capability that the other addresses do not confirm. The call has
// changed nothing, and can go to another node.
type foreignError struct {
	addr    string
	refusal error
}

func (e *foreignError) Error() string {
	return fmt.Sprintf("the node at %s may belong to another cluster: %s", e.addr, Message(e.refusal))
}

// GRPCStatus makes the error count as that of an unavailable node.
func (e *foreignError) GRPCStatus() *status.Status { return status.New(codes.Unavailable, e.Error()) }

// rejectsCaller reports whether a cluster has answered that the caller does not belong to it.
func rejectsCaller(err error) bool {
	why := Reason(err)
	return why == reason.Unauthenticated || why == reason.WrongCluster
}

// doubtRefusal returns err, the error of a call to n, or a foreignError if n rejects the caller and
// another address may know better. The refusal stands if most addresses give it, or no other answers.
func (p *pool) doubtRefusal(ctx context.Context, n *node, err error) error {
	if !rejectsCaller(err) {
		return err
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, outcomeTimeout)
	defer cancel()
	answers := make(chan error, len(p.nodes))
	asked := 0
	for _, other := range p.nodes {
		if other.addr != n.addr {
			asked++
			asking.Go(func() { answers <- p.askForAdmission(ctx, other) })
		}
	}
	refusals := 1
	isUndecided := false
	for range asked {
		switch answer := <-answers; {
		case answer == nil:
			return &foreignError{n.addr, err}
		case rejectsCaller(answer):
			refusals++
		case Reason(answer) == reason.NoLeader:
			isUndecided = true
		}
		if 2*refusals > asked+1 {
			return err
		}
	}
	if isUndecided {
		return &foreignError{n.addr, err}
	}
	return err
}

// askForAdmission returns nil if the leader of a node's cluster accepts the caller.
func (p *pool) askForAdmission(ctx context.Context, n *node) error {
	if err := n.awaitConnection(ctx); err != nil {
		return err
	}
	_, err := pb.NewMembershipClient(n.conn).ListMembers(p.outgoingContext(ctx), &pb.ListMembersRequest{})
	return err
}
