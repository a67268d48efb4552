//go:build linux

package clustersim

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

func fiveNodes() settings {
	five := threeNodes()
	five.nodes = 5
	return five
}

// closePortFor drops the packets that some hosts send to a node's port.
func (s *stage) closePortFor(m *machine, callers ...*host) {
	isFromCaller := between(callers, []*host{m.host})
	isIncoming := func(p packet) bool { return p.server == m.host && isFromCaller(p) }
	s.disturb("close the port of "+m.name+" for "+namesOf(callers), &filter{matches: isIncoming, drops: true})
}

// A firewall closes the leader's port. Its heartbeats still go out.
func TestScenarioLeaderWithClosedPort(t *testing.T) {
	cluster := threeNodes()
	cluster.isCluster, cluster.profile = true, raftnode.WAN
	tell(t, cluster, func(s *stage) {
		leader, _, _ := s.roles()
		deployment := s.level.(*clusterLevel).submitJob(40*time.Second, true)
		s.sleep(2 * time.Second)
		s.closePortFor(leader, s.hostsExcept(leader, true)...)
		s.requireService(leader)
		s.requireSameLeader(time.Minute)
		s.require(len(deployment.result.GetAttempts()) == 1, "the job with a key has not ended in its first attempt: %v", deployment.result)
	})
}

// One follower cannot call the leader, and the other does not even hear it.
func TestScenarioLeaderWithClosedPortAndCutLink(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.closePortFor(leader, a.host)
		s.disturb("cut a link", &filter{matches: bothWays([]*host{leader.host}, []*host{b.host}), drops: true})
		s.requireService(leader)
	})
}

// The leader's tunnel drops large packets. Its heartbeats still arrive.
func TestScenarioLeaderBehindTunnelWithWrongMTU(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, _ := s.roles()
		s.dropLargeCommands(leader, s.machines...)
		s.propose(leader, largeCommand)
		s.sleep(time.Second)
		s.requireService(leader)
	})
}

// A new leader's tunnel begins to drop handshakes. It has one connection left to each follower, which the appends occupy.
func TestScenarioLeaderWithoutConnectionForHeartbeats(t *testing.T) {
	tell(t, atRoundTrip(threeNodes(), 400*time.Millisecond), func(s *stage) {
		old, a, b := s.roles()
		s.isIdle = false
		for _, m := range []*machine{a, b} {
			s.begin("kill", m).end() // empties their pools of connections
		}
		down := s.begin("power", old)
		leader := s.awaitMessage(winsPreVote, a, b)
		s.begin("large-packets", leader)
		down.end()
		s.requireService(leader)
	})
}

// A follower shares the leader's bad tunnel. It has led before, so its open connections would let it win an election.
func TestScenarioFollowerBehindTheSameTunnelIsNotElected(t *testing.T) {
	tell(t, fiveNodes(), func(s *stage) {
		follower, leader, _ := s.roles()
		s.makeLeader(leader)
		s.begin("large-packets", follower)
		s.sleep(3 * time.Second)
		s.begin("large-packets", leader)
		s.require(s.awaitMessage(winsPreVote, s.machines...) != follower, "%s stands first", follower.name)
		s.requireService(leader, follower)
	})
}

// Handshakes and small commands pass a tunnel that only lacks room for jumbo frames.
func TestScenarioLeaderGetsNoLargeRequests(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		isIncoming := between(hostsOf(s.machines), []*host{leader.host})
		s.disturb("drop jumbo frames", &filter{matches: func(p packet) bool { return p.size > 8900 && isIncoming(p) }, drops: true})
		s.awaitMessage(winsElection, a, b)
	})
}

// The leader reaches one sound follower, and one whose disk hangs. The sound one and two more are a
// connected majority.
func TestScenarioHungFollowerKeepsLeaderInOffice(t *testing.T) {
	tell(t, fiveNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.begin("stall", b)
		s.disturb("cut the leader from two nodes", &filter{
			matches: bothWays([]*host{leader.host}, hostsOf(s.machinesExcept(leader, a, b))), drops: true,
		})
		s.requireService(leader, b)
	})
}

// Only one follower cannot call the leader. It says so, and the leader serves through the other.
func TestScenarioOneFollowerCannotCallLeader(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, _ := s.roles()
		s.closePortFor(leader, a.host)
		s.requireSameLeader(time.Minute)
		why := a.node().Status().Why
		s.require(strings.Contains(why, "cannot call it"), "%s says %q", a.name, why)
	})
}

// Each node can call only the next one, so none would be a better leader.
func TestScenarioSameTroubleMovesNoLeader(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.closePortFor(leader, a.host)
		s.closePortFor(a, b.host)
		s.closePortFor(b, leader.host)
		s.requireSameLeader(2 * time.Minute)
	})
}

// The leader needs longer to send one entry than its followers wait for a commit.
func TestScenarioSlowLineCausesNoElection(t *testing.T) {
	cluster := threeNodes()
	cluster.profile = raftnode.WAN
	tell(t, cluster, func(s *stage) {
		leader, a, b := s.roles()
		s.slowDownLink(leader, a, 40<<10)
		s.slowDownLink(leader, b, 40<<10)
		s.propose(leader, raftnode.MaxCommand-1024)
		s.requireSameLeader(time.Minute)
	})
}

// Only the leader can call the node that is to succeed it.
func TestScenarioNoHandoverToNodeWithClosedPort(t *testing.T) {
	tell(t, fiveNodes(), func(s *stage) {
		leader, a, _ := s.roles()
		s.closePortFor(a, hostsOf(s.machinesExcept(leader, a))...)
		err := s.operate(transferTo, a)
		s.require(err != nil && strings.Contains(err.Error(), "no majority of the voters can call"), "the transfer ends with %v", err)
		s.require(s.requireCommit() == leader, "%s no longer leads", leader.name)
	})
}

// A wiped node gets its vote before it has any entry. Then the leader's port
// closes.
func TestScenarioVoterWithEmptyLogHelpsToReplaceLeader(t *testing.T) {
	cluster := threeNodes()
	cluster.trailingLogs = 10_240
	tell(t, cluster, func(s *stage) {
		leader, _, b := s.roles()
		s.propose(leader, largeCommand)
		s.sleep(time.Second)
		s.dropLargeCommands(leader, b)
		s.begin("wipe", b).end()
		s.await("scenario", time.Minute, func() string {
			if !leader.listsMember(b) || leader.node().Status().Voters < 3 {
				return b.name + " has no vote"
			}
			return ""
		})
		s.sleep(time.Second)
		s.closePortFor(leader, s.hostsExcept(leader, true)...)
		s.requireService(leader)
	})
}

// A node knows all members, but has missed its own promotion. Then the leader's port closes.
func TestScenarioVoterThatMissedItsPromotionHelpsToReplaceLeader(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		s.mustOperate(demote, b)
		s.sleep(time.Second)
		s.dropLargeCommands(leader, b)
		s.propose(leader, largeCommand)
		s.sleep(time.Second)
		s.mustOperate(promote, b)
		s.sleep(time.Second)
		s.closePortFor(leader, s.hostsExcept(leader, true)...)
		s.requireService(leader)
	})
}

// The leader's port closes while another node is frozen. The idle workers ask for a
// relay in vain, and must still find the next leader soon. The limit is tighter than the promise, which only bad luck breaks.
func TestScenarioIdleWorkerReturnsAfterUnansweredRelay(t *testing.T) {
	cluster := overWAN(fiveNodes())
	cluster.isCluster = true
	tell(t, cluster, func(s *stage) {
		for range 3 {
			leader, a, _ := s.roles()
			broken := time.Now()
			s.begin("freeze", a)
			s.closePortFor(leader, s.hostsExcept(leader, true)...)
			s.awaitMessage(winsElection, s.machinesExcept(leader, a)...)
			elected := time.Now()
			s.runUntil(serviceLimit, func() bool { return s.level.(*clusterLevel).witness.connected.After(elected) })
			s.say("the worker is back %v after the fault, and %v after the election", time.Since(broken), time.Since(elected))
			s.require(time.Since(elected) < 2*time.Second, "the worker is late")
			s.endFaults()
			s.sleep(5 * time.Second)
			s.awaitAllReady()
		}
	})
}

// stallAllDisks lets all disks hang for a while, as on one storage array. The leader is just storing the
// second of two entries, and the followers have stored the first.
func (s *stage) stallAllDisks(leader *machine, lasts time.Duration) {
	last := leader.node().Status().LastIndex
	s.propose(leader, 0)
	s.sleep(time.Millisecond)
	s.propose(leader, 0)
	for _, m := range append([]*machine{leader}, s.machinesExcept(leader)...) {
		for m.node().Status().LastIndex == last {
			s.sleep(100 * time.Microsecond)
		}
		s.begin("stall", m)
	}
	s.sleep(lasts)
	s.endFaults()
}

// All disks hang together. When they recover, the leader is as good as any.
func TestScenarioCommonStallMovesNoLeader(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, _, _ := s.roles()
		for i := range 8 {
			lasts := 10*time.Second + time.Duration(i)*500*time.Millisecond
			s.stallAllDisks(leader, lasts)
			s.requireSameLeader(10 * time.Second)
		}
	})
}

// The leader's line is so slow that a full entry always times out. The two others are sound.
func TestScenarioLeaderOnTooSlowLine(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		rate := 20 << 10
		s.slowDownLink(leader, a, rate)
		s.slowDownLink(leader, b, rate)
		s.propose(leader, 250<<10)
		s.requireCommit()
	})
}

// Firewalls may limit the rate of new connections. The manual promises 12 a minute to each node.
func TestScenarioNodesOpenFewConnections(t *testing.T) {
	cluster := overWAN(threeNodes())
	cluster.isCluster = true
	tell(t, cluster, func(s *stage) {
		s.sleep(20 * time.Second)
		nodes, dials := hostsOf(s.machines), map[string]int{}
		stopCounting := s.net.drop(func(p packet) bool {
			if p.conn == nil && p.to == p.server && slices.Contains(nodes, p.from) {
				dials[p.from.name+" to "+p.to.name]++
			}
			return false
		})
		s.sleep(time.Minute)
		stopCounting()
		const limit = 12 + 1 // a connection may fall on each end of the minute
		s.require(slices.Max(slices.Collect(maps.Values(dials))) <= limit, "new connections in a minute: %v", dials)
	})
}

// A firewall lets the leader's open connections pass, but no new ones.
func TestScenarioLeaderTakesNoNewConnections(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, _, _ := s.roles()
		s.disturb("drop new connections", &filter{matches: func(p packet) bool { return p.conn == nil && p.server == leader.host }, drops: true})
		s.requireService(leader)
		s.require(s.leader() != leader, "%s still leads", leader.name)
	})
}

// floodHandshakes opens so many silent connections to a node that a new one waits for 20 s.
func (s *stage) floodHandshakes(m *machine) {
	caller := s.net.boot(s.net.addHost("flood", "127.0.3.1:1", 0))
	for range 5 {
		for range 1000 {
			caller.connectTo(m.host)
		}
		s.sleep(time.Millisecond)
	}
}

// Silent callers fill the leader's handshake slots. No client could connect either, so it steps down, once.
func TestScenarioLeaderWithFullHandshakeSlots(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, a, b := s.roles()
		s.floodHandshakes(leader)
		s.awaitMessage(winsElection, a, b)
		s.requireCommit()
		s.requireSameLeader(30 * time.Second)
	})
}
