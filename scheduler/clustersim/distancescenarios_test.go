//go:build linux

package clustersim

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/weirbuild/weir/proto/capability"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/proto/reason"
)

// The disk of a leader hangs, whose round trips to the others take 400 ms.
func TestScenarioDistantLeaderWithHungDisk(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, a, b := s.roles()
		lag := 160 * time.Millisecond // the network adds a quarter, on average
		s.disturb("move "+leader.name+" far away", &filter{matches: bothWays([]*host{leader.host}, []*host{a.host, b.host}), lag: lag})
		s.requireSameLeader(10 * time.Second)
		s.awaitAllReady()
		s.begin("stall", leader)
		s.requireCommit()
	})
}

// moveNodesApart makes the round trips between nodes 400 ms on average, the most that the profile wan is for.
func (s *stage) moveNodesApart() {
	nodes := hostsOf(s.machines)
	s.disturb("move the nodes far apart", &filter{matches: between(nodes, nodes), lag: 160 * time.Millisecond})
	s.sleep(5 * time.Second)
}

// dialAsCommand returns a new client with the default patience, as each command of the operator has.
func dialAsCommand(access capability.Capability) *client.Client {
	cl, err := client.New(access, client.Options{Agent: office})
	must(err)
	return cl
}

// The operator is close to the nodes, so the client sees no sign of the distance.
func TestScenarioOperatorCommandsAtHighLatency(t *testing.T) {
	for _, nodes := range []int{3, 5} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			cluster := overWAN(wholeCluster())
			cluster.nodes = nodes
			tell(t, cluster, func(s *stage) {
				l := s.level.(*clusterLevel)
				l.admin = dialAsCommand(l.adminAccess)
				s.moveNodesApart()
				for range 3 {
					_, next, _ := s.roles()
					s.mustOperate(transferTo, next)
					s.require(s.requireCommit() == next, "%s does not lead", next.name)
				}
				leader, _, _ := s.roles()
				err := s.call("demote the leader", func(ctx context.Context) error {
					_, err := l.admin.Members().SetVote(ctx, &pb.SetVoteRequest{Member: leader.name, Force: true})
					return err
				})
				s.require(err == nil, "the demotion has failed")
				s.mustOperate(promote, leader)
			})
		})
	}
}

func TestScenarioFiveDistantNodesMakeACluster(t *testing.T) {
	tell(t, atRoundTrip(fiveNodes(), 400*time.Millisecond), func(s *stage) { s.requireSameLeader(20 * time.Second) })
}

// A follower catches up before it refuses. That must not look like an outage, even while other callers make it catch up too.
func TestScenarioRefusalsAtHighLatency(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		revoked, revoke := s.grantCapability()
		revoke()
		s.moveNodesApart()
		for want, access := range map[string]capability.Capability{reason.Unauthenticated: revoked, reason.NotFound: l.adminAccess} {
			for range 8 {
				go func() {
					cl := dialAsCommand(access)
					defer cl.Close()
					_, err := cl.Jobs().GetJob(context.Background(), &pb.GetJobRequest{Id: 999, Stale: true})
					s.require(client.Reason(err) == want, "want %s, got %v", want, err)
				}()
				s.sleep(300 * time.Millisecond)
			}
		}
		s.sleep(15 * time.Second)
	})
}

func TestScenarioDistantCommandLearnsOfRevocation(t *testing.T) {
	tell(t, atRoundTrip(wholeCluster(), 400*time.Millisecond), func(s *stage) {
		s.isIdle = false
		revoked, revoke := s.grantCapability()
		revoke()
		for range 30 {
			s.requireRefusal(revoked)
		}
	})
}

// The leader's links are much slower than its profile allows, but it keeps its majority.
func TestScenarioFollowersOfLaggingLeaderAreServed(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, a, b := s.roles()
		s.isIdle = false
		s.disturb("delay the links of "+leader.name, &filter{matches: bothWays([]*host{leader.host}, []*host{a.host, b.host}), lag: 450 * time.Millisecond})
		s.requireService(leader)
	})
}
