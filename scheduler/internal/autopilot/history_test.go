package autopilot

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/raftnode"
)

var histories = flag.Int("histories", 40, "how many random histories to play")

// sites is a cluster whose nodes, links and zones fail. Its members are what the present leader sees.
type sites struct {
	cluster
	t      *testing.T
	random *rand.Rand
	down   map[string]bool // failed nodes by name, and failed links by the sorted names of their two zones
	events []string
	steps  int // number of steps taken so far
	// isInterrupted is true from a leader's death between two steps until the votes are balanced again.
	isInterrupted bool
}

// newSites makes three to five zones with one to three nodes each. Any of them may vote.
func newSites(t *testing.T, seed uint64) *sites {
	s := &sites{t: t, random: rand.New(rand.NewPCG(seed, 0)), down: map[string]bool{}}
	var words []string
	for _, zone := range "abcde"[:[]int{3, 3, 3, 4, 5}[s.random.IntN(5)]] {
		for i := range 1 + s.random.IntN(3) {
			words = append(words, fmt.Sprintf("%c%d%s%s", zone, i+1, s.pick("", ":voter"), s.pick("", "", ":standby")))
		}
	}
	words[0] += ":leader"
	s.cluster = parseMembers(strings.Join(words, " "))
	s.minVoters = []int{3, 3, 3, 4, 5, 7}[s.random.IntN(6)]
	s.leaderZones = [][]string{nil, {"b"}, {"c", "a"}}[s.random.IntN(3)]
	s.removeDeadAfter = 8 * s.stableAfter
	s.note("%v, min-voters %d, leader-zone %v", words, s.minVoters, s.leaderZones)
	return s
}

func (s *sites) pick(among ...string) string { return among[s.random.IntN(len(among))] }

func (s *sites) note(format string, args ...any) {
	s.events = append(s.events, fmt.Sprintf(format, args...))
}

func (s *sites) fail(what string) {
	s.t.Helper()
	s.t.Fatalf("%s after:\n%s", what, strings.Join(s.events, "\n"))
}

func linkOf(a, b string) string { return min(a, b) + "-" + max(a, b) }

func (s *sites) reaches(from, to member) bool {
	return !s.down[from.Name] && !s.down[to.Name] && (from.zone == to.zone || !s.down[linkOf(from.zone, to.zone)])
}

func (s *sites) canLead(m member) bool {
	return m.Voter && s.currentVoters().hasMajority(func(o member) bool { return s.reaches(m, o) })
}

// breakOrMend changes one node, link or zone.
func (s *sites) breakOrMend() {
	m, other := s.members[s.random.IntN(len(s.members))], s.members[s.random.IntN(len(s.members))]
	switch s.random.IntN(5) {
	case 0:
		s.down[m.Name] = !s.down[m.Name]
	case 1, 2:
		s.down[linkOf(m.zone, other.zone)] = !s.down[linkOf(m.zone, other.zone)]
	case 3:
		s.loseZone(m.zone)
	case 4:
		clear(s.down)
	}
	s.note("down: %v", s.down)
}

func (s *sites) loseZone(zone string) {
	for _, m := range s.members {
		s.down[m.Name] = s.down[m.Name] || m.zone == zone
	}
}

// beginTerm makes a member the leader, with no history of the members' health.
func (s *sites) beginTerm(leader member) {
	s.apply(step{action: transfer, member: leader.Peer})
	s.led = 0
	for i := range s.members {
		s.members[i].lasted = 0
	}
	s.note("%s leads", leader.Name)
}

// passSecond elects a leader if there is none, and lets it look at the members and take its steps.
func (s *sites) passSecond(mayInterrupt bool) {
	if !s.canLead(s.leader()) {
		electable := filter(s.members, s.canLead)
		if len(electable) == 0 {
			return
		}
		s.beginTerm(electable[s.random.IntN(len(electable))])
	}
	s.led += time.Second
	for i, m := range s.members {
		health := raftnode.Silent
		if s.reaches(s.leader(), m) {
			health = raftnode.Healthy
		}
		s.members[i].Health, s.members[i].lasted = health, m.lasted+time.Second
		s.members[i].unreachable = nil
		for _, other := range s.members {
			if !s.reaches(m, other) {
				s.members[i].unreachable = append(s.members[i].unreachable, string(other.ID))
			}
		}
		if health != m.Health {
			s.members[i].lasted = 0
		}
	}
	s.takeSteps(mayInterrupt)
}

func (s *sites) takeSteps(mayInterrupt bool) {
	before := s.currentVoters()
	for i, next := range s.planSteps() {
		if i > 0 && mayInterrupt && s.random.IntN(8) == 0 {
			s.note("%s dies between two steps", s.leader().Name)
			s.down[s.leader().Name], s.isInterrupted = true, true
			return
		}
		s.note("%s %s", next.action, next.member.Name)
		s.steps++
		s.apply(next)
		switch now := s.currentVoters(); {
		case next.action == transfer:
			s.beginTerm(s.leader())
		case !s.canLead(s.leader()):
			s.fail("the leader has lost its majority")
		case now.hasRulingZone() && !before.hasRulingZone() && !s.isInterrupted:
			s.fail("one zone has got the majority")
		}
	}
	if before.isBalanced() && !s.currentVoters().isBalanced() {
		s.fail("one zone has got half of the votes")
	}
	s.isInterrupted = s.isInterrupted && !s.currentVoters().isBalanced()
}

func (s *sites) passTime(d time.Duration, mayInterrupt bool) {
	for range d / time.Second {
		s.passSecond(mayInterrupt)
	}
}

// checkAtRest checks a cluster in which everything has worked for a while.
func (s *sites) checkAtRest() {
	switch {
	case len(s.planSteps()) > 0:
		s.fail("autopilot does not come to rest")
	case !s.currentVoters().isBalanced() || len(zonesOf(s.members)) < minSafeZones:
		s.fail("the loss of a zone would not be survived")
	case slices.ContainsFunc(s.members, func(m member) bool { return s.rankZone(m.zone) < s.rankZone(s.leader().zone) }):
		s.fail("the leader is not in the best zone")
	}
}

// Nodes, links and zones fail and return, beginning with any voters. No zone gets half of the votes, or keeps them.
func TestHistoriesKeepTheZoneRule(t *testing.T) {
	for seed := range testenv.Shrink(t, uint64(*histories), 5) {
		s := newSites(t, seed)
		s.note("seed %d", seed)
		for range 25 {
			s.breakOrMend()
			s.passTime(time.Duration(s.random.Int64N(int64(3*s.stableAfter))), true)
		}
		s.passTime(4*tenure*s.stableAfter, false)
		before := s.steps
		s.passTime(2*tenure*s.stableAfter, false)
		if s.steps > before {
			s.fail("votes or leadership keep moving while nothing else changes")
		}
		clear(s.down)
		s.passTime(4*tenure*s.stableAfter, false)
		s.checkAtRest()
	}
}

// A zone's links fail one after another, and then the zone itself. The other zones must always have
// a leader afterwards.
func TestHistoriesSurviveAZoneThatFailsInSteps(t *testing.T) {
	for seed := range testenv.Shrink(t, uint64(*histories), 5) {
		s := newSites(t, seed)
		s.note("seed %d", seed)
		s.removeDeadAfter = 0
		s.passTime(4*tenure*s.stableAfter, false)
		zones := zonesOf(s.members)
		lost := s.pick(zones...)
		for range s.random.IntN(4) {
			s.down[linkOf(lost, s.pick(zones...))] = true
			s.note("down: %v", s.down)
			s.passTime(time.Duration(s.random.Int64N(int64(3*s.stableAfter))), false)
		}
		s.loseZone(lost)
		if !slices.ContainsFunc(s.members, s.canLead) {
			s.fail("nobody can lead without zone " + lost)
		}
	}
}
