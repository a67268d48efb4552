package autopilot

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// planMoves returns the promotions and demotions that lead to the chosen voters, or nothing if they must wait.
func (c cluster) planMoves() []step {
	now := c.currentVoters()
	chosen := c.chooseVoters()
	changing := filter(c.rankCandidates(), func(m member) bool { return m.Voter != chosen.has(m) })
	if len(changing) == 0 || !c.mayMoveTo(chosen) {
		return nil
	}
	if !chosen.has(c.leader()) {
		// Transfer the leadership first, so that the next leader can take all steps without a
		// pause.
		return c.planHandoverTo(chosen)
	}
	slices.Reverse(changing) // the least suitable voter loses its vote first
	var steps []step
	for len(changing) > 0 {
		next := slices.MinFunc(changing, func(a, b member) int {
			return cmp.Or(c.compareRisks(now.toggle(a), now.toggle(b), chosen), compareTrueFirst(a.Voter, b.Voter))
		})
		steps = append(steps, c.describeMove(next, chosen))
		now = now.toggle(next)
		changing = voters(changing).without(next)
	}
	return steps
}

// toggle returns the set without m if m is in it, and otherwise with m.
func (v voters) toggle(m member) voters {
	if v.has(m) {
		return v.without(m)
	}
	return v.with(m)
}

// mayMoveTo reports whether it is time to change to the chosen voters.
func (c cluster) mayMoveTo(chosen voters) bool {
	now := c.currentVoters()
	switch {
	case !chosen.hasMajority(member.isHealthy) || slices.ContainsFunc(chosen, c.isHealthUnsettled):
		return false
	case !c.spansEnoughZones() && (c.hasJustShrunk || slices.ContainsFunc(c.members, c.isNewcomer)):
		// Wait, because the third zone may be back soon: a node that returns with an empty disk is
		// first removed, and then joins as a new member.
		return false
	case !c.keepsZoneRule(now) || chosen.count(c.isWorking) > now.count(c.isWorking):
		return true
	}
	return c.isSettledOn(chosen)
}

// isHealthUnsettled reports whether m is a non-voter whose health is still unsettled: it is neither stable
// nor known to have failed.
func (c cluster) isHealthUnsettled(m member) bool {
	return !m.Voter && (m.lasted < c.stableAfter || m.Health == raftnode.CatchingUp)
}

// isNewcomer reports whether a member has just joined, and may not have told its zone yet.
func (c cluster) isNewcomer(m member) bool {
	hasNeverVoted := !m.Voter && !m.demoted
	return m.zone == "" && hasNeverVoted && m.lasted < c.stableAfter
}

// isSettledOn reports whether the chosen voters have worked for long enough that others can give up their votes.
func (c cluster) isSettledOn(chosen voters) bool {
	if chosen.count(c.isStable) < min(c.minVoters, chosen.count(c.isWorking)) {
		return false
	}
	for _, leaving := range filter(c.currentVoters(), c.isWorking) {
		isUnready := func(m member) bool { return m.zone == leaving.zone && (!c.isStable(m) || !m.ready) }
		if !chosen.has(leaving) && slices.ContainsFunc(chosen, isUnready) {
			return false
		}
	}
	return true
}

// compareRisks compares two intermediate sets of voters on the way to the chosen set. It returns a
// negative number if a is safer than b.
func (c cluster) compareRisks(a, b, chosen voters) int {
	// A failed voter that is about to lose its vote counts as dead. A failed member that is chosen
	// counts as alive, since it may only be behind a broken link.
	survivesLossOf := func(v voters, zone string) bool {
		return v.hasMajority(func(m member) bool { return m.zone != zone && (c.isWorking(m) || chosen.has(m)) })
	}
	countSurvived := func(v voters) int {
		return len(slices.DeleteFunc(zonesOf(c.members), func(zone string) bool { return !survivesLossOf(v, zone) }))
	}
	return cmp.Or(
		compareTrueFirst(a.hasMajority(member.isHealthy), b.hasMajority(member.isHealthy)),
		compareTrueFirst(!a.hasRulingZone(), !b.hasRulingZone()),
		compareTrueFirst(a.isBalanced(), b.isBalanced()),
		compareTrueFirst(survivesLossOf(a, c.leader().zone), survivesLossOf(b, c.leader().zone)),
		countSurvived(b)-countSurvived(a))
}

// hasRulingZone reports whether one zone has a majority of the votes. Such a zone can commit
// entries that no other zone has.
func (v voters) hasRulingZone() bool {
	return slices.ContainsFunc(zonesOf(v), func(zone string) bool { return 2*v.countInZone(zone) > len(v) })
}

func (c cluster) describeMove(m member, chosen voters) step {
	s := step{action: demote, member: m.Peer}
	if !m.Voter {
		s.action = promote
	}
	switch isUnbalanced := !c.keepsZoneRule(c.currentVoters()); {
	case m.Voter && !c.isWorking(m):
		s.why = fmt.Sprintf("it has been %s for %v", m.Health, m.lasted.Round(time.Second))
	case isUnbalanced:
		s.why = "no zone may have half of the votes"
	case m.Voter:
		s.why = "zone " + m.zone + " has a more suitable node"
	case chosen.countInZone(m.zone) == 1:
		s.why = "it is the most suitable node of zone " + m.zone
	default:
		s.why = fmt.Sprintf("fewer than %d voters work", c.minVoters)
	}
	s.isAbsent = s.action == promote && m.Health != raftnode.Healthy
	return s
}
