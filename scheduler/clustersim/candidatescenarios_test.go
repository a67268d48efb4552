//go:build linux

package clustersim

import (
	"context"
	"testing"
	"time"
)

// A candidate of three voters learns from a snapshot that there are five, and then gets a late pre-vote.
// It must not win with two votes.
func TestScenarioCandidateCountsVotesOfOldMembers(t *testing.T) {
	cluster := overWAN(fiveNodes())
	cluster.profile.Name = "wan-renamed" // or a preamble would have just the size of a heartbeat
	tell(t, cluster, func(s *stage) {
		leader, a, b := s.roles()
		added := s.machinesExcept(leader, a, b)
		for _, m := range added {
			s.mustOperate(demote, m)
		}
		s.sleep(time.Second)
		s.dropHeartbeats(leader, b)
		s.sleep(4 * time.Second)

		// a has just started, and so knows no leader when b asks. Its answer is late.
		s.awaitMessage(becomesCandidate, b)
		s.begin("kill", b).end()
		s.awaitMessage(becomesCandidate, b)
		unheard := s.disturb("hide the leader", &filter{matches: between([]*host{leader.host}, []*host{a.host}), drops: true})
		s.begin("kill", a).end()
		lag := s.disturb("delay the pre-vote", &filter{matches: between([]*host{b.host}, []*host{a.host}), lag: 20 * time.Millisecond})
		s.awaitMessage("received a requestPreVote with a newer term, grant the pre-vote", a)
		preVote := s.holdOpenConns(a, b)
		lag.end()
		unheard.end()

		for _, m := range added {
			err := s.call("promote "+m.name, func(ctx context.Context) error { return leader.node().Promote(ctx, m.node().ID()) })
			s.require(err == nil, "%s is not promoted", m.name)
		}
		s.commitSeveral(3)
		s.takeSnapshot(leader)
		s.resetConns(leader, b)
		s.awaitMessage(installedSnapshot, b)

		apart := s.cutOff(b, added[0])
		s.begin("kill", added[0]).end()
		s.commitSeveral(3) // by three of five voters
		s.sleep(20 * time.Millisecond)
		s.disturb("hide the leader", &filter{matches: bothWays([]*host{leader.host}, []*host{b.host, added[0].host}), drops: true})
		apart.end()
		preVote.end()
		s.sleep(time.Second)
		s.commitSeveral(5)
	})
}

// dropHeartbeats drops the heartbeats and empty appends of an idle leader. It knows them by their sizes,
// which repeat, unlike those of a handshake that happens meanwhile.
func (s *stage) dropHeartbeats(leader, to *machine) *activeFault {
	countBySize := map[int]int{}
	isCall := func(p packet) bool { return p.from == leader.host && p.server == to.host }
	stopLooking := s.net.drop(func(p packet) bool {
		if isCall(p) && p.size > 0 {
			countBySize[p.size]++
		}
		return false
	})
	s.sleep(s.beats(0.5))
	stopLooking()
	return s.disturb("drop the heartbeats for "+to.name, &filter{
		matches: func(p packet) bool { return isCall(p) && countBySize[p.size] > 1 }, drops: true,
	})
}

// resetConns resets the connections between two nodes.
func (s *stage) resetConns(a, b *machine) {
	heal := s.net.reject(bothWays([]*host{a.host}, []*host{b.host}))
	heal()
}

// loseTransferElection makes a node the candidate of a leadership transfer, in a term that another node wins.
// It returns that winner. The candidate is cut off, and its disk hangs, until resume is called.
func (s *stage) loseTransferElection(leader, candidate *machine) (winner *machine, resume func()) {
	s.begin("transfer", candidate)
	s.awaitMessage(becomesCandidate, candidate)
	stall := s.begin("stall", candidate)
	apart := s.cutOff(candidate)
	s.begin("kill", leader).end()
	return s.requireCommit(), func() {
		apart.end()
		s.sleep(3 * time.Second) // the winner's calls now wait for the candidate's disk
		stall.end()
		s.sleep(200 * time.Millisecond)
	}
}

// The candidate of a transfer stays one although it hears the winner. Then the winner is lost, and the
// third node needs the candidate's vote.
func TestScenarioTransferCandidateHearsLeaderThatDies(t *testing.T) {
	tell(t, overWAN(threeNodes()), func(s *stage) {
		leader, _, candidate := s.roles()
		winner, resume := s.loseTransferElection(leader, candidate)
		resume()
		apart := s.cutOff(candidate)
		s.requireCommit()
		s.begin("power", winner)
		s.cutOff(winner)
		apart.end()
		s.requireCommit()
	})
}

// The candidate of a transfer gets the entry that demotes it. Then the winner is lost, and only the candidate
// reaches a majority of the voters.
func TestScenarioTransferCandidateIsDemoted(t *testing.T) {
	tell(t, overWAN(fiveNodes()), func(s *stage) {
		leader, _, candidate := s.roles()
		winner, resume := s.loseTransferElection(leader, candidate)
		s.mustOperate(demote, candidate)
		resume()
		s.await("no demotion", 10*time.Second, func() string {
			for _, member := range candidate.node().Members() {
				if member.ID == candidate.node().ID() && member.Voter {
					return "the candidate lacks the entry that demotes it"
				}
			}
			return ""
		})
		s.begin("power", winner)
		voters := hostsOf(s.machinesExcept(candidate))
		s.disturb("cut the voters apart", &filter{matches: between(voters, voters), drops: true})
		s.requireSameLeader(20 * time.Second)
	})
}
