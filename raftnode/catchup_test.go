package raftnode

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/pb"
)

// readyWith waits until a node reports ready, and then checks that it has applied the given number
// of commands.
func (n *testNode) readyWith(commands int) {
	n.cluster.t.Helper()
	eventually(n.cluster.t, n.name+" to be ready", func() error {
		if s := n.node.Status(); !s.Ready {
			return fmt.Errorf("%s", s.Why)
		}
		return nil
	})
	if have := len(n.applied()); have != commands {
		n.cluster.t.Fatalf("%s says that it is ready with %d of %d commands", n.name, have, commands)
	}
}

// On a slow link, heartbeats arrive on time but entries are late. A returning node must not report
// ready before it has the entries.
func TestNodeThatWasAwayIsReadyOnceItHasWhatWasCommitted(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for name, away := range map[string]func(n *testNode) (back func()){
		"restarted":   func(n *testNode) func() { n.kill(); return n.start },
		"partitioned": func(n *testNode) func() { n.cluster.net.cut(n.addr); return func() { n.cluster.net.heal(n.addr) } },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newTestCluster(t, 3, nil)
			c.startAll()
			late := c.followers(c.leader())[0]
			c.propose("a")
			c.converge("a")
			late.readyWith(1)
			back := away(late)
			for range 30 {
				c.propose(randomCommand(50 << 10))
			}
			if name == "partitioned" {
				eventually(t, "the node to miss its leader", func() error {
					if s := late.node.Status(); s.Ready {
						return fmt.Errorf("ready")
					}
					return nil
				})
			}
			c.net.limitRate(1 << 20)
			back()
			late.readyWith(31)
		})
	}
}

// A frozen process still knows its leader when it resumes, but must ask again what is committed.
func TestFrozenNodeMustAskAnewWhatIsCommitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCatchUp(Default)
		answered := func(want bool) {
			t.Helper()
			if goal, why := c.targetIndex(); (goal > 0) != want || (why == "") != want {
				t.Fatalf("it knows what is committed: entry %d (%s), want %v", goal, why, want)
			}
			if !c.setTarget(c.followCount(), 7) {
				t.Fatal("it does not take the answer")
			}
		}
		c.recordHeartbeat(1)
		answered(false)
		for range 100 { // heartbeats arrive without a long gap
			<-time.After(280 * time.Millisecond) // on synctest's fake clock
			c.recordHeartbeat(1)
			answered(true)
		}
		<-time.After(Default.Heartbeat + time.Millisecond) // on synctest's fake clock
		answered(false)                                    // not known, even if an append has told Raft about the leader again
		follows := c.followCount()
		c.recordHeartbeat(1)
		if c.setTarget(follows, 7) {
			t.Fatal("it takes an answer from before the pause")
		}
		answered(false)
		c.recordHeartbeat(2) // a new leader
		answered(false)
		c.recordHeartbeat(1) // a late heartbeat of the former leader
		answered(true)
	})
}

// busy is the service of a node whose upper layers do not report it ready yet.
type busy struct{ pb.MembershipServer }

func (b busy) Status(ctx context.Context, r *pb.StatusRequest) (*pb.NodeStatus, error) {
	s, err := b.MembershipServer.Status(ctx, r)
	if err == nil {
		s.Ready, s.Why = false, "copying build logs"
	}
	return s, err
}

func TestFollowersAreReadyWhileTheirLeaderCopiesLogs(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, nil)
	c.serve = func(s pb.MembershipServer) pb.MembershipServer { return busy{s} }
	c.startAll()
	for _, n := range c.followers(c.leader()) {
		n.readyWith(0)
	}
}
