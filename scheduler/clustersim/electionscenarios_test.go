//go:build linux

package clustersim

import (
	"context"
	"testing"
	"time"
)

// The old leader's heartbeats arrive while a candidate stores its new term.
func TestScenarioHeartbeatWhileTermIsStored(t *testing.T) {
	slow := threeNodes()
	slow.diskLatency = 20 * time.Millisecond
	tell(t, slow, func(s *stage) {
		leader, a, b := s.roles()
		apart := s.cutOff(leader)
		s.awaitMessage(winsPreVote, a, b)
		apart.end()
		s.requireCommit()
	})
}

// All disks take longer for a write than a leader may be silent.
func TestScenarioSlowDisksCauseNoElection(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, _ := s.roles()
		term := leader.node().Status().Term
		for _, m := range s.machines {
			defer m.disk.slowDown(900 * time.Millisecond)()
		}
		s.isIdle = false
		s.sleep(30 * time.Second)
		status := leader.node().Status()
		s.require(status.Leads && status.Term == term, "there was an election: %s", s.describeNodes())
	})
}

// The leader's disk hangs while it stores a change of the members. The others must go on without it.
// When it leads again, all nodes must agree on the members, and any two must be a majority.
func TestScenarioDiskHangsDuringChangeOfMembers(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		former, a, b := s.roles()
		call := s.level.prepareOperation(remove, b, false)
		go func() { s.note("remove %s: %v", b.name, call(context.Background())) }()
		s.awaitMessage(changesMembers, former)
		stall := s.begin("stall", former)
		s.sleep(5 * time.Second)
		s.require(!former.node().Status().Leads, "%s still leads", former.name)
		s.requireCommit()
		stall.end()
		s.makeLeader(former)
		s.sleep(10 * time.Second)
		s.begin("kill", a)
		s.requireCommit()
	})
}

// A leader steps down for its disk, which recovers at once. Its timer ends before the others can ask for votes.
// Another node must win nevertheless.
func TestScenarioLeaderWithBadDiskIsNotElectedAgain(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		for range 3 {
			former, a, b := s.roles()
			stall := s.begin("stall", former)
			s.propose(former, 0)
			s.awaitMessage("entering follower state", former)
			stall.end()
			s.after(s.beats(2.5), s.holdCallsOf(a).end)
			s.holdCallsOf(b)
			winner := s.awaitMessage(winsElection, s.machines...)
			s.require(winner != former, "%s was elected again", former.name)
			s.endFaults()
			s.sleep(3 * time.Second)
		}
	})
}

// holdCallsOf holds back a node's own calls. It still answers those of others.
func (s *stage) holdCallsOf(m *machine) *activeFault {
	isOwnCall := func(p packet) bool { return p.from == m.host && p.server != m.host }
	return s.disturb("hold the calls of "+m.name, &filter{matches: isOwnCall, drops: true})
}

// A node misses that a new node has replaced another voter. Then the leader is lost, and only the new
// node has the whole log.
func TestScenarioCandidateWhosePromotionWasMissed(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, away, replaced := s.roles()
		down := s.begin("kill", away)
		s.addFourthVoter()
		s.mustOperate(remove, replaced)
		s.begin("power", replaced)
		s.requireCommit()
		s.begin("power", leader)
		down.end()
		s.requireCommit()
	})
}

// A voter crashes in the middle of storing a vote. Then the candidate for which it voted the last time
// asks in that same term, although it lacks committed entries.
func TestScenarioCrashWhileVoteIsStored(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		leader, behind, voter := s.roles()
		s.makeLeader(behind)
		s.sleep(time.Second)
		down := s.begin("kill", voter)
		s.makeLeader(leader)
		down.end()
		s.begin("kill", behind).end() // it must not keep connections that are dead by the time it asks
		s.awaitAllReady()

		s.begin("transfer", behind)
		s.awaitMessage(becomesCandidate, behind)
		stall := s.begin("stall", behind)
		apart := s.cutOff(behind)
		s.commitSeveral(3)
		s.sleep(3 * time.Second)

		const writesOfAVote = 3 // the current term, and the vote's term and candidate
		voter.proc.writesUntilCrash.Store(writesOfAVote)
		s.begin("kill", leader).end()
		s.require(s.runUntil(time.Minute, func() bool { return voter.proc == nil }), "%s has not voted", voter.name)
		s.begin("power", leader)
		voter.start()
		s.sleep(100 * time.Millisecond)
		apart.end()
		stall.end()
		s.commitSeveral(5)
	})
}

// The request to take over arrives long after the leadership transfer has failed, at a node that has lost its vote.
func TestScenarioLateHandover(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		s.addMachine().start()
		s.awaitAllReady()
		s.sleep(time.Second)
		held := s.holdOpenConns(leader, b)
		_ = s.operate(transferTo, b) // it succeeds only if the request takes a new connection
		s.sleep(15 * time.Second)
		s.makeLeader(leader)
		s.mustOperate(demote, b)
		s.sleep(time.Second)
		term := leader.node().Status().Term
		held.end()
		s.sleep(2 * time.Second)
		s.require(leader.node().Status().Term == term, "there was an election: %s", s.describeNodes())
	})
}

// Two leadership transfers fail, because their target does not get the last entry. Commits must go on, also
// after the node has been elected again.
func TestScenarioFailedHandovers(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.dropLargeCommands(leader, b)
		s.propose(leader, largeCommand)
		s.sleep(50 * time.Millisecond)
		for range 2 {
			s.require(s.operate(transferTo, b) != nil, "%s has taken over without the last entry", b.name)
		}
		s.require(s.commits(), "the failed handovers stop the commits")
		s.mustOperate(transferTo, a)
		s.makeLeader(leader)
	})
}

// A node stops just after it has won an election, while it waits for its disk.
func TestScenarioNewLeaderStopsWhileItsDiskHangs(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.begin("kill", leader)
		winner := s.awaitMessage(winsElection, a, b)
		s.begin("stall", a)
		s.begin("stall", b)
		s.begin("stop", winner)
		s.sleep(20 * time.Second)
	})
}

// One of four voters is demoted or removed, and only that node gets the entry. Then the leader is lost.
// The three others are a majority before and after the change.
func TestScenarioOnlyDemotedNodeHasItsDemotion(t *testing.T) {
	for _, op := range []operation{demote, remove} {
		t.Run(string(op), func(t *testing.T) {
			tell(t, threeNodes(), func(s *stage) {
				leader, _, b := s.roles()
				s.addFourthVoter()
				s.begin(string(op), b)
				s.awaitMessage(changesMembers, leader)
				s.disturb("drop what the leader sends to the others", &filter{
					matches: between([]*host{leader.host}, hostsOf(s.machinesExcept(leader, b))), drops: true,
				})
				s.sleep(50 * time.Millisecond)
				s.begin("power", leader)
				s.requireCommit()
			})
		})
	}
}

// A node with an empty log is elected. Its disk hangs after the first append, while it stores the floor.
func TestScenarioDiskHangsAfterFirstAppend(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		down := s.begin("kill", b)
		s.commitSeveral(6)
		s.takeSnapshot(leader)
		s.sleep(15 * time.Second)
		down.end()
		s.awaitMessage(installedSnapshot, b)
		s.sleep(2 * time.Second)
		s.begin("transfer", b)
		s.awaitMessage(winsElection, b)
		s.sleep(2 * s.diskLatency) // one write has ended, and the second has not
		s.begin("stall", b)
		s.requireCommit()
	})
}

// The leader is lost while each write of the others takes as long as an election may.
func TestScenarioElectionWithSlowDisks(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		defer a.disk.slowDown(500 * time.Millisecond)()
		defer b.disk.slowDown(500 * time.Millisecond)()
		s.begin("kill", leader)
		s.requireCommit()
	})
}
