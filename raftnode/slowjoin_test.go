package raftnode

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/proto/pb"
)

// neverPromoting is a leader's membership service that adds a node, but never answers it or gives it
// the vote.
type neverPromoting struct {
	pb.MembershipServer
	leader *testNode
}

func (s neverPromoting) Join(ctx context.Context, r *pb.JoinRequest) (*pb.JoinReply, error) {
	if !slices.ContainsFunc(s.leader.node.Members(), func(m Member) bool { return m.Name == r.Name }) {
		_, _ = s.MembershipServer.Join(ctx, r) // after a failure, the node asks again
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// An operator stops the next node as soon as a new one is ready, which would cost the majority.
func TestJoinerIsNotReadyWhileItsFirstRequestIsUnanswered(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, nil)
	first := c.nodes[0]
	c.serve = func(s pb.MembershipServer) pb.MembershipServer { return neverPromoting{s, first} }
	c.startAll()
	c.leader()
	c.tune = func(config *Config) { config.BootstrapExpect = 0 }
	joiner := c.add("n2")
	joiner.start()
	eventually(t, "the new node to catch up without a vote", func() error {
		status := joiner.node.Status()
		if status.Ready {
			t.Fatal("the new node is ready, but does not vote")
		}
		if !strings.Contains(status.Why, "does not vote yet") {
			return fmt.Errorf("it says %q", status.Why)
		}
		return nil
	})
}
