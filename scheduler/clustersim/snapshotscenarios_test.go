//go:build linux

package clustersim

import (
	"slices"
	"testing"
	"time"
)

// The leader gives up on a snapshot and sends it again. The first copy arrives after the follower has
// acknowledged further entries, which only the leader has besides. Then the leader is lost.
func TestScenarioLateSnapshot(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.leaveBehind(leader, b)
		held := s.holdOpenConns(leader, b)
		s.awaitMessage(installedSnapshot, b)
		down := s.begin("kill", a)
		s.commitSeveral(5)
		held.end()
		s.sleep(20 * time.Millisecond)
		s.begin("power", leader)
		down.end()
		s.requireCommit()
	})
}

// The leader loses power while it sends a snapshot. The only other node needs the receiver's vote.
func TestScenarioSenderVanishesDuringSnapshot(t *testing.T) {
	large := threeNodes()
	large.snapshotBytes = 400 << 10
	tell(t, large, func(s *stage) {
		leader, _, b := s.roles()
		s.slowDownLink(leader, b, 100<<10)
		s.leaveBehind(leader, b)
		s.awaitMessage(receivesSnapshot, b)
		s.begin("power", leader)
		s.requireCommit()
	})
}

// A dead leader's snapshot reaches a node that is already a candidate. The only other node needs its vote.
func TestScenarioCandidateGetsSnapshotOfDeadLeader(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.leaveBehind(leader, b)
		held := s.holdOpenConns(leader, b)
		s.begin("kill", leader)
		apart := s.cutOff(a)
		s.awaitMessage(becomesCandidate, b)
		s.dropAllButSnapshot(leader)
		held.end()
		s.sleep(time.Second)
		apart.end()
		s.requireCommit()
	})
}

// A node's log begins right after an installed snapshot, with an entry that is never committed. The
// next leader has to replace that entry, although the node cannot look up the one before.
func TestScenarioConflictRightAfterSnapshot(t *testing.T) {
	five := threeNodes()
	five.nodes = 5
	tell(t, five, func(s *stage) {
		leader, _, b := s.roles()
		down := s.begin("kill", b)
		s.commitSeveral(6)
		s.takeSnapshot(leader)
		down.end()
		s.awaitMessage(installedSnapshot, b)
		s.sleep(time.Second)
		s.cutOff(leader, b)
		s.propose(leader, 0)
		s.sleep(time.Second)
		s.requireCommit()
	})
}

// A follower installs the leader's snapshot while it still writes an older one of its own. Later it
// leads, and its only follower needs the entry right after the installed snapshot.
func TestScenarioInstallDuringOwnSnapshot(t *testing.T) {
	slow := threeNodes()
	slow.snapshotTakes = 20 * time.Second
	tell(t, slow, func(s *stage) {
		leader, a, b := s.roles()
		apart := s.cutOff(b)
		s.commitSeveral(6)
		s.takeSnapshot(leader)
		s.sleep(15 * time.Second) // until the leader has given up on the appends that it had prepared
		s.begin("snapshot", b)
		s.net.forgetConns(b.host, 1, true) // they hold the entries
		apart.end()
		s.awaitMessage(installedSnapshot, b)
		s.sleep(s.snapshotTakes)
		down := s.begin("kill", a)
		s.requireCommit()
		s.begin("power", leader)
		down.end()
		s.requireCommit()
	})
}

// deposeWithLongLog leaves the leader dead, with a dozen entries that no other node has. The next
// leader has a snapshot that is shorter than that log by the given number of entries.
func (s *stage) deposeWithLongLog(leader *machine, shorterBy uint64) (down *activeFault) {
	for _, m := range s.machines { // since all have the same trouble, the leader does not step down
		s.dropLargeCommands(m, s.machines...)
	}
	for range 12 {
		s.propose(leader, largeCommand)
		s.sleep(6 * time.Second) // a leader has only two entries in flight, until they time out
	}
	end := leader.node().Status().LastIndex - shorterBy
	down = s.begin("power", leader)
	s.endFaultsExcept(down)
	for s.requireCommit().node().Status().LastIndex < end {
		s.sleep(time.Millisecond)
	}
	s.takeSnapshot(s.leader())
	return down
}

// A former leader installs a snapshot that ends before its own log did. It must accept appends again.
func TestScenarioSnapshotReplacesLongerLog(t *testing.T) {
	tellInEveryRun(t, threeNodes(), func(s *stage) {
		former, _, _ := s.roles()
		s.deposeWithLongLog(former, 4).end()
		s.awaitMessage(installedSnapshot, former)
	})
}

// A former leader installs a snapshot that ends where its own log did, but with an entry of another term.
func TestScenarioSnapshotReplacesLogOfSameLength(t *testing.T) {
	short := threeNodes()
	short.trailingLogs = 1 // the leader cannot try an earlier entry
	tell(t, short, func(s *stage) {
		former, _, _ := s.roles()
		s.deposeWithLongLog(former, 0).end()
		s.awaitMessage(installedSnapshot, former)
	})
}

// The former leader is killed before it has deleted its log. Later it leads, and a new node joins.
func TestScenarioCrashBeforeReplacedLogIsDeleted(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		former, a, _ := s.roles()
		s.deposeWithLongLog(former, 4).end()
		s.awaitMessage(replacesLog, former)
		s.begin("kill", former).end()
		s.makeLeader(former)
		s.begin("wipe", a).end()
	})
}

// A follower is killed before it has deleted the log that a snapshot replaces, and cannot delete it
// when it starts again. It needs no reset once its disk works.
func TestScenarioDiskFailsWhileNodeStarts(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, follower, _ := s.roles()
		s.leaveBehind(leader, follower)
		s.awaitMessage(replacesLog, follower)
		down := s.begin("kill", follower)
		lives := follower.lives
		follower.disk.failsAllWrites.Store(true)
		down.end()
		s.sleep(3 * time.Second)
		s.require(follower.lives > lives, "no start of %s has failed", follower.name)
		follower.disk.failsAllWrites.Store(false)
		s.runUntil(time.Minute, func() bool { return follower.node() != nil })
		s.makeLeader(follower)
	})
}

// A former leader installs a snapshot, and its old log would fill exactly one append. That log ends with
// an entry that was never committed. Later the node leads, and a new node joins.
func TestScenarioOldLogIsNotSentAfterSnapshot(t *testing.T) {
	const entriesPerAppend = 64
	long := threeNodes()
	long.trailingLogs = entriesPerAppend
	tell(t, long, func(s *stage) {
		former, a, _ := s.roles()
		s.commitSeveral(entriesPerAppend - 1 - int(former.node().Status().LastIndex))
		s.sleep(time.Second)
		s.cutOff(former)
		s.propose(former, 0)
		s.sleep(20 * time.Millisecond)
		down := s.begin("power", former)
		s.endFaultsExcept(down)
		s.commitSeveral(entriesPerAppend + 2)
		s.takeSnapshot(s.leader())
		down.end()
		s.awaitMessage(installedSnapshot, former)
		s.makeLeader(former)
		s.begin("wipe", a).end()
	})
}

// The last entry is a change of the members.
func TestScenarioSnapshotAfterChangeOfMembers(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, _, b := s.roles()
		s.mustOperate(remove, b)
		s.takeSnapshot(leader)
	})
}

func TestScenarioNodesTakeSnapshotsInTurn(t *testing.T) {
	frequent := threeNodes()
	frequent.snapshotEntries = 30
	tell(t, frequent, func(s *stage) {
		for range 40 {
			s.requireCommit()
			s.sleep(time.Second)
		}
		indexes := []uint64{0}
		for _, m := range s.machines {
			index := m.node().Status().Snapshot.Index
			s.require(!slices.Contains(indexes, index), "%s has no snapshot, or the same as another node: entry %d", m.name, index)
			indexes = append(indexes, index)
		}
	})
}

// A leader steps down for its disk while it sends a snapshot over a slow link. The only other node
// needs the receiver's vote.
func TestScenarioDeposedLeaderGoesOnSendingSnapshot(t *testing.T) {
	large := threeNodes()
	large.snapshotBytes = 8 << 20
	tell(t, large, func(s *stage) {
		leader, _, b := s.roles()
		s.slowDownLink(leader, b, 100<<10)
		s.leaveBehind(leader, b)
		s.awaitMessage(receivesSnapshot, b)
		s.begin("stall", leader)
		s.requireCommit()
	})
}

// The leader's snapshot waits for a node's own. Then the leader is lost, and the other node needs a vote.
func TestScenarioVoteWaitsForOwnSnapshot(t *testing.T) {
	slow := threeNodes()
	slow.snapshotTakes = 30 * time.Second
	tell(t, slow, func(s *stage) {
		leader, a, b := s.roles()
		apart := s.cutOff(b)
		s.commitSeveral(6)
		s.takeSnapshot(leader)
		s.sleep(15 * time.Second)
		s.begin("snapshot", b)
		s.net.forgetConns(b.host, 1, true)
		apart.end()
		s.awaitMessage(sendsSnapshot, leader)
		s.sleep(time.Second)
		s.begin("power", leader)
		lost := time.Now()
		s.awaitMessage(winsElection, a)
		s.require(time.Since(lost) < 10*time.Second, "the election took %v", time.Since(lost))
	})
}

// A candidate learns from a dead leader's snapshot that it has lost its vote, and stays a candidate.
func TestScenarioCandidateIsDemotedBySnapshot(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		d := s.addFourthVoter()
		down := s.begin("kill", b)
		s.commitSeveral(6)
		s.mustOperate(demote, b)
		s.takeSnapshot(leader)
		s.sleep(15 * time.Second)
		down.end()
		s.awaitSnapshotUnderWay(leader, b)
		held := s.holdOpenConns(leader, b)
		s.begin("kill", leader)
		s.disturb("cut two voters apart", &filter{matches: bothWays([]*host{a.host}, []*host{d.host}), drops: true})
		s.awaitMessage(becomesCandidate, b)
		s.dropAllButSnapshot(leader)
		held.end()
		s.sleep(10 * time.Second)
	})
}

// dropAllButSnapshot drops what a node has sent on connections without a snapshot.
func (s *stage) dropAllButSnapshot(from *machine) {
	hasNoSnapshot := func(p packet) bool {
		return p.from == from.host && p.conn != nil && p.conn.peer.unread < s.snapshotBytes
	}
	s.disturb("drop the last heartbeats of "+from.name, &filter{matches: hasNoSnapshot, drops: true})
}

// A leader adds a node, but is lost before it has committed that. The new node restarts, and must still join.
func TestScenarioAdditionOfNewNodeIsLost(t *testing.T) {
	tell(t, threeNodes(), func(s *stage) {
		leader, a, b := s.roles()
		s.commitSeveral(6)
		s.takeSnapshot(leader)
		added := s.addMachine()
		added.start()
		s.awaitMessage(changesMembers, leader)
		s.disturb("drop what the leader sends to the voters", &filter{matches: between([]*host{leader.host}, []*host{a.host, b.host}), drops: true})
		s.runUntil(400*time.Millisecond, func() bool { return added.node().Status().Snapshot.Index > 0 })
		s.begin("power", leader)
		s.begin("kill", added).end()
		s.requireCommit()
	})
}
