package raftnode

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// byHand starts a node without join addresses, and adds it to the cluster with AddMember, as an
// operator would.
func (c *testCluster) byHand(name string, voter bool) *testNode {
	c.t.Helper()
	n := c.add(name)
	n.start()
	leader := c.leader(n)
	_, err := leader.dialMembership(leader.tls).AddMember(c.t.Context(), &pb.AddMemberRequest{
		NodeId:  string(n.node.ID()),
		Address: n.addr,
		Name:    name,
		Voter:   voter,
	})
	must(c.t, err)
	return n
}

// unjoined configures a test cluster in which node n4 has no join addresses.
func unjoined(c *Config) {
	if c.Name == "n4" {
		c.Join, c.BootstrapExpect = nil, 0
	}
}

func TestAddedNonVoterIsNotPromoted(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, unjoined)
	c.startAll()
	c.voters("n1", "n2", "n3")
	extra := c.byHand("n4", false)
	settled := func(when string) {
		t.Helper()
		c.propose(when)
		c.converge(when)
		eventually(t, "n4 to know that it is a member", func() error {
			state := extra.node.findJoinState()
			if state == joinAsking {
				t.Fatalf("%s it asks for a vote", when)
			}
			if state == joinWaiting {
				return errors.New("not yet")
			}
			return nil
		})
		for _, m := range c.leader().node.Members() {
			if m.Voter != (m.Name != "n4") {
				t.Errorf("%s %s has a vote: %v", when, m.Name, m.Voter)
			}
		}
	}
	settled("when it was added")
	must(t, extra.shutdown())
	extra.start()
	settled("after a restart")
	must(t, extra.shutdown())
	c.tune = nil
	extra.start()
	settled("started with join addresses")
	must(t, c.leader().node.Transfer(t.Context(), ""))
	settled("after a change of leader")

	leader := c.leader()
	add := func(n *testNode, voter bool) error {
		_, err := leader.dialMembership(leader.tls).AddMember(t.Context(), &pb.AddMemberRequest{
			NodeId:  string(n.node.ID()),
			Address: n.addr,
			Name:    n.name,
			Voter:   voter,
		})
		return err
	}
	if err := add(c.followers(leader)[0], false); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a voter was added without a vote: %v", err)
	}
	must(t, add(extra, true))
	c.voters("n1", "n2", "n3", "n4")
}

// Only the non-voter n4 answers the leader. That must not confirm the leadership, because the
// voters may have elected another leader.
func TestMembersWithoutAVoteConfirmNoLeader(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, func(c *Config) {
		unjoined(c)
		if c.Name == "n4" {
			c.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("it asks nobody") }
		}
	})
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	extra := c.byHand("n4", false)
	c.converge()
	must(t, leader.node.Verify(t.Context()))
	for _, n := range c.followers(leader) {
		if n != extra {
			c.net.cut(n.addr)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), leader.node.config.Profile.Lease/2)
	defer cancel()
	if err := leader.node.Verify(ctx); err == nil {
		t.Error("the leader was confirmed by a member without a vote")
	}
}

// The answer to a request that was sent before a read began does not confirm that read.
func TestConfirmedCountsLaterQuestions(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.voters("n1", "n2", "n3")
	leader := c.leader()
	var begun time.Time
	eventually(t, "a moment that no answer confirms", func() error {
		// retry, because a heartbeat may be answered between the two steps
		begun = time.Now()
		if leader.node.hasQuorumSince(begun) {
			return errors.New("confirmed by answers to earlier questions")
		}
		return nil
	})
	must(t, leader.node.Verify(t.Context()))
	if !leader.node.hasQuorumSince(begun) {
		t.Error("not confirmed by a read")
	}
}
