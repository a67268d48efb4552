//go:build linux

package clustersim

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
)

// tellFailovers runs a scenario that repeats a fault.
func tellFailovers(t *testing.T, cluster settings, scenario func(*stage)) {
	cluster.trailingLogs = 10_000 // a node that returns needs no snapshot
	tell(t, cluster, scenario)
}

// Other runs repeat each of these faults only a few times.
func TestScenarioThirtyRoundsOfEachFailover(t *testing.T) {
	testenv.ReleaseOnly(t)
	for name, tellOfFault := range map[string]func(*testing.T, int){
		"silent": tellOfSilentLeader, "distant": tellOfDistantSilentLeader, "timer": tellOfRaftTimerInGrace,
		"new": tellOfKilledNewLeader, "loser": tellOfLastElectionsLoser, "stalls": tellOfStalls,
	} {
		t.Run(name, func(t *testing.T) { tellOfFault(t, 30) })
	}
}

// timeFailover strikes the leader, and returns the time until the next one has committed. It then ends the fault.
func (s *stage) timeFailover(fault string, leader *machine) time.Duration {
	down := s.begin(fault, leader)
	s.awaitMessage("leading", s.machinesExcept(leader)...)
	took := time.Since(down.begun)
	s.say("the next leader has committed after %v", took)
	down.end()
	return took
}

// timePowerCut cuts the leader's power at any moment between its heartbeats, and perhaps while it replicates an entry.
func (s *stage) timePowerCut() time.Duration {
	leader, _, _ := s.roles()
	s.sleep(s.noise.upTo(time.Second))
	if s.noise.chance(0.5) {
		s.propose(leader, 0)
		s.sleep(s.noise.upTo(4 * s.diskLatency))
	}
	took := s.timeFailover("power", leader)
	s.awaitAllReady()
	return took
}

func TestScenarioSilentLeaderIsReplacedEarly(t *testing.T) {
	tellOfSilentLeader(t, 5)
}

func tellOfSilentLeader(t *testing.T, failovers int) {
	tellFailovers(t, atRoundTrip(threeNodes(), time.Millisecond), func(s *stage) {
		for range failovers {
			s.require(s.timePowerCut() <= s.beats(1.1), "the failover took over 1.1 heartbeat timeouts")
		}
	})
}

func TestScenarioDistantSilentLeaderIsReplacedEarly(t *testing.T) {
	tellOfDistantSilentLeader(t, 11)
}

func tellOfDistantSilentLeader(t *testing.T, failovers int) {
	tellFailovers(t, atRoundTrip(threeNodes(), 100*time.Millisecond), func(s *stage) {
		var took []time.Duration
		for range failovers {
			took = append(took, s.timePowerCut())
		}
		slices.Sort(took)
		s.require(took[len(took)/2] < 2*time.Second, "the median of %v is over 2 s", took)
	})
}

// One follower stops hearing the leader before the other, so its Raft timer often ends during the other's grace.
// It must win at the end of that grace nevertheless, or let the other win.
func TestScenarioRaftTimerEndsDuringGrace(t *testing.T) {
	tellOfRaftTimerInGrace(t, 16)
}

func tellOfRaftTimerInGrace(t *testing.T, failovers int) {
	tellFailovers(t, atRoundTrip(threeNodes(), time.Millisecond), func(s *stage) {
		for range failovers {
			leader, a, b := s.roles()
			s.propose(leader, 0) // both followers hear the leader now
			s.sleep(5 * s.diskLatency)
			apart := s.disturb("cut a follower off from the leader", &filter{
				matches: bothWays([]*host{leader.host}, []*host{pick(s.noise, a, b).host}), drops: true,
			})
			s.sleep(s.beats(0.18))
			took := s.timeFailover("power", leader)
			s.require(took <= s.beats(1.1), "the failover took over 1.1 heartbeat timeouts")
			apart.end()
			s.awaitAllReady()
		}
	})
}

// The winner of an early election is killed while the others still remember its pre-vote.
func TestScenarioNewLeaderIsReplacedEarly(t *testing.T) {
	tellOfKilledNewLeader(t, 3)
}

func tellOfKilledNewLeader(t *testing.T, failovers int) {
	isUnready := func(m *machine) bool { return m.node() == nil || !m.node().Status().Ready }
	for _, cluster := range []settings{threeNodes(), fiveNodes()} {
		t.Run(fmt.Sprint(cluster.nodes), func(t *testing.T) {
			tellFailovers(t, atRoundTrip(cluster, time.Millisecond), func(s *stage) {
				for range failovers {
					s.makeLeader(pick(s.noise, s.machines...))
					leader, _, _ := s.roles()
					s.timeFailover("kill", leader)
					s.sleepUntil("all nodes are ready", func() bool { return !slices.ContainsFunc(s.machines, isUnready) })
					s.sleep(s.noise.upTo(500 * time.Millisecond))
					s.require(s.timeFailover("kill", s.leader()) < 600*time.Millisecond, "the second failover took over 0.6 s")
					s.awaitAllReady()
				}
			})
		})
	}
}

// sleepUntil returns within 10 ms after a condition has come true.
func (s *stage) sleepUntil(what string, isTrue func() bool) {
	for begun := time.Now(); !isTrue(); s.sleep(10 * time.Millisecond) {
		s.require(time.Since(begun) < time.Minute, "never true: %s; %s", what, s.describeNodes())
	}
}

// Two followers stand at once, because they cannot hear each other. The loser may still be a candidate, and the better
// one, when the winner is killed. The others must not yield to it.
func TestScenarioLoserOfLastElectionMakesNobodyYield(t *testing.T) {
	tellOfLastElectionsLoser(t, 1)
}

func tellOfLastElectionsLoser(t *testing.T, failovers int) {
	tellFailovers(t, atRoundTrip(fiveNodes(), time.Millisecond), func(s *stage) {
		for range failovers {
			leader, _, _ := s.roles()
			followers := s.machinesExcept(leader)
			slices.SortFunc(followers, func(a, b *machine) int { return cmp.Compare(a.node().Status().Self.ID, b.node().Status().Self.ID) })
			loser, winner := followers[0], followers[1]
			apart := s.disturb("separate the candidates", &filter{matches: bothWays([]*host{loser.host}, []*host{winner.host}), drops: true})
			restoreDisk := loser.disk.slowDown(5 * s.diskLatency)
			s.begin("kill", leader)
			s.require(s.awaitMessage("leading", followers...) == winner, "%s has not won", winner.name)
			restoreDisk()
			apart.end()
			s.sleepUntil("the loser has the whole log", func() bool { return loser.node().Status().LastIndex == winner.node().Status().LastIndex })
			s.require(loser.node().Status().State == "candidate", "%s is no candidate", loser.name)
			s.require(s.timeFailover("kill", winner) < 600*time.Millisecond, "the second failover took over 0.6 s")
			s.endFaults()
			s.awaitAllReady()
		}
	})
}

func TestScenarioStallsCauseNoElection(t *testing.T) {
	tellOfStalls(t, 3)
}

func tellOfStalls(t *testing.T, rounds int) {
	tellFailovers(t, atRoundTrip(threeNodes(), time.Millisecond), func(s *stage) {
		leader, a, b := s.roles()
		term := leader.node().Status().Term
		stall := func(m *machine, timeouts float64) {
			s.sleep(s.noise.upTo(time.Second))
			frozen := s.begin("freeze", m)
			s.sleep(s.beats(timeouts))
			frozen.end()
			s.sleep(s.beats(2))
			for _, other := range s.machines {
				s.require(other.node().Status().Term == term, "there was an election: %s", s.describeNodes())
			}
			s.require(leader.node().Status().Leads, "%s has stepped down", leader.name)
		}
		for range rounds {
			stall(leader, 0.7)
			for _, timeouts := range []float64{0.9, 1.1, 2.5, 10} {
				stall(pick(s.noise, a, b), timeouts)
			}
		}
	})
}

// The client makes a handshake with a frozen node, which ends late. Then the leader that the client calls freezes.
func TestScenarioLateHandshakeSlowsNoFailover(t *testing.T) {
	tell(t, overWAN(wholeCluster()), func(s *stage) {
		l := s.level.(*clusterLevel)
		cl := dialAsCommand(l.adminAccess)
		defer cl.Close()
		_, follower, _ := s.roles()
		s.after(3*time.Second, s.begin("freeze", follower).end)
		must(s.call("connect to all nodes", func(ctx context.Context) error {
			cl.Survey(ctx)
			return nil
		}))
		s.sleep(4 * time.Second)
		s.awaitAllReady()
		s.requireClientToFollowElection(cl)
	})
}

// requireClientToFollowElection freezes the node that a client calls, as the leader. Just after the election, a call must be quick.
func (s *stage) requireClientToFollowElection(cl *client.Client) {
	var used *machine
	must(s.call("ask which node answers", func(ctx context.Context) error {
		status, err := cl.Members().Status(ctx, &pb.StatusRequest{})
		used = s.machines[slices.IndexFunc(s.machines, func(m *machine) bool { return m.name == status.GetName() })]
		return err
	}))
	s.makeLeader(used)
	s.begin("freeze", used)
	s.awaitMessage("leading", s.machinesExcept(used)...)
	elected := time.Now()
	err := s.call("list the pools", func(ctx context.Context) error {
		_, err := cl.Admin().ListPools(ctx, &pb.ListPoolsRequest{})
		return err
	})
	s.require(err == nil && time.Since(elected) < time.Second, "the call took %v", time.Since(elected))
}
