//go:build linux

package clustersim

import (
	"testing"
	"time"
)

// A new leader prepares an append for the former leader before it has stored an entry of its own, and
// sends it after it has committed some. The former leader has another entry in their place.
func TestScenarioEmptyAppendCommitsNothingStale(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		former, a, b := s.roles()
		s.cutOff(former)
		s.propose(former, 0)
		s.sleep(20 * time.Millisecond)
		s.begin("power", former).end() // nothing that it has sent will arrive
		down := s.begin("kill", former)
		s.endFaultsExcept(down)
		s.awaitMessage(winsElection, a, b)
		s.begin("stall", a)
		s.begin("stall", b)
		s.sleep(17 * time.Second) // the leader is now in a pause of ten seconds between two appends
		s.endFaults()
	})
}

// A node catches up over a slow link, whose connections break before it could have sent the whole backlog.
func TestScenarioCatchingUpOverSlowLink(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		down := s.begin("kill", b)
		for range 20 {
			s.propose(leader, 200<<10)
			s.requireCommit()
		}
		s.sleep(15 * time.Second) // until the leader has given up on the appends that it had prepared
		s.slowDownLink(leader, b, 100<<10)
		down.end()
		for range 6 {
			s.sleep(25 * time.Second)
			s.net.forgetConns(b.host, 1, true)
		}
		s.require(b.node().Applied() == leader.node().Applied(), "%s has not caught up: %s", b.name, s.describeNodes())
	})
}

// The leader reaches only a member without a vote.
func TestScenarioNonVoterConfirmsNoLeader(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		s.addMachine().start()
		s.awaitAllReady()
		s.mustOperate(demote, b)
		s.cutOff(leader, b)
		s.require(s.call("confirm the leader", leader.node().Verify) != nil, "a non-voter has confirmed the leader")
	})
}

// After an outage, heartbeats reach a follower long before the entries that it has missed.
func TestScenarioReturningNodeIsReadyOnlyWithAllEntries(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		apart := s.cutOff(b)
		s.propose(leader, largeCommand)
		s.sleep(5 * time.Second)
		missed := leader.node().Applied()
		s.slowDownLink(leader, b, 20<<10)
		s.net.forgetConns(b.host, 1, true)
		apart.end()
		for begun := time.Now(); !b.node().Status().Ready; s.sleep(10 * time.Millisecond) {
			s.require(time.Since(begun) < time.Minute, "%s does not become ready", b.name)
		}
		s.require(b.node().Applied() >= missed, "%s is ready without entry %d", b.name, missed)
	})
}

// The next leader's heartbeats arrive while the former leader still waits for its disk.
func TestScenarioFormerLeaderBecomesReady(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		former, a, b := s.roles()
		s.begin("stall", former)
		s.propose(former, 0)
		s.disturb("drop the calls of "+former.name, &filter{drops: true, matches: func(p packet) bool {
			return p.from == former.host && p.server != former.host
		}})
		s.awaitMessage(winsElection, a, b)
		s.sleep(time.Second)
	})
}

// A restarted node's round trips take most of a heartbeat timeout. The leader needs three of them to
// connect, and has only the profile's time for one call.
func TestScenarioRestartedNodeWithLongRoundTrips(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		s.disturb("lag "+b.name, &filter{matches: bothWays([]*host{b.host}, s.hostsExcept(b, false)), lag: s.beats(0.33)})
		s.begin("kill", b).end()
		s.await("no-leader", time.Minute, func() string {
			if b.node() == nil || b.node().Status().Leader.Name != leader.name {
				return b.name + " does not follow"
			}
			return ""
		})
	})
}

// A follower asks a deposed leader what it must have applied. That leader waits for its disk, and so
// has not noticed the election.
func TestScenarioFollowerOfDeposedLeaderDoesNotCatchUp(t *testing.T) {
	five := threeNodes()
	five.nodes = 5
	tell(t, five, func(s *stage) {
		former, _, b := s.roles()
		s.cutOff(former, b)
		s.begin("stall", former)
		s.begin("stall", b)
		s.propose(former, 0)
		s.requireCommit()
		s.require(s.call("catch up", b.node().CatchUp) != nil, "%s has caught up without the last commit", b.name)
	})
}
