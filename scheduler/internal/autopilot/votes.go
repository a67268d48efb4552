package autopilot

import (
	"cmp"
	"slices"
)

// minSafeZones is the number of zones that a cluster needs in order to survive the loss of any one
// zone.
const minSafeZones = 3

// voters is a set of members that vote, or would.
type voters []member

func (v voters) has(m member) bool {
	return slices.ContainsFunc(v, func(o member) bool { return o.ID == m.ID })
}

func (v voters) with(m member) voters { return append(slices.Clone(v), m) }

func (v voters) without(m member) voters {
	return slices.DeleteFunc(slices.Clone(v), func(o member) bool { return o.ID == m.ID })
}

func (v voters) count(which func(member) bool) int { return len(filter(v, which)) }

func (v voters) countInZone(zone string) int {
	return v.count(func(m member) bool { return m.zone == zone })
}

// hasMajority reports whether the members for which isUp holds are a majority.
func (v voters) hasMajority(isUp func(member) bool) bool { return 2*v.count(isUp) > len(v) }

// holdsHalf reports whether a zone has half of the votes or more, so that the others cannot elect a leader.
func (v voters) holdsHalf(zone string) bool { return 2*v.countInZone(zone) >= len(v) }

// isBalanced reports whether every zone has less than half of the votes.
func (v voters) isBalanced() bool { return !slices.ContainsFunc(zonesOf(v), v.holdsHalf) }

// zonesOf returns the names of the members' zones, sorted.
func zonesOf(members []member) []string {
	var zones []string
	for _, m := range members {
		if m.zone != "" {
			zones = append(zones, m.zone)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

func filter(members []member, keep func(member) bool) []member {
	return slices.DeleteFunc(slices.Clone(members), func(m member) bool { return !keep(m) })
}

func (c cluster) currentVoters() voters {
	return filter(c.members, func(m member) bool { return m.Voter })
}

// rankCandidates returns the members whose votes autopilot moves, the most suitable first.
func (c cluster) rankCandidates() []member {
	all := filter(c.members, member.isCandidate)
	slices.SortFunc(all, func(a, b member) int {
		return cmp.Or(
			compareTrueFirst(c.isWorking(a), c.isWorking(b)),
			compareTrueFirst(a.Voter || c.isPrepared(a), b.Voter || c.isPrepared(b)),
			compareTrueFirst(!a.standby, !b.standby),
			compareTrueFirst(a.Voter, b.Voter),
			compareTrueFirst(a.Leader, b.Leader),
			cmp.Compare(a.Name, b.Name))
	})
	return all
}

// isPrepared reports whether m is fit to replace a working voter: it is ready, and has links to all
// healthy voters.
func (c cluster) isPrepared(m member) bool {
	isCutOff := func(o member) bool { return o.Voter && o.isHealthy() && !m.isLinkedTo(o) }
	return m.ready && !slices.ContainsFunc(c.members, isCutOff)
}

// compareTrueFirst orders true before false.
func compareTrueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// spansEnoughZones reports whether votes can be spread so that the loss of any zone is survived.
// Silent members count: the leader cannot tell a dead site from one that only it cannot reach.
func (c cluster) spansEnoughZones() bool {
	return len(zonesOf(filter(c.members, member.isCandidate))) >= minSafeZones
}

// keepsZoneRule reports whether no zone has half of these votes, or the cluster has too few zones to avoid that.
func (c cluster) keepsZoneRule(v voters) bool { return v.isBalanced() || !c.spansEnoughZones() }

// chooseVoters returns the members that should vote. The result always satisfies keepsZoneRule.
func (c cluster) chooseVoters() voters {
	chosen := c.addSpareVotes(c.chooseOneInEachZone())
	for _, m := range c.rankCandidates() { // a failed voter stays until enough others work
		isNeeded := chosen.count(c.isWorking) < c.minVoters
		wouldLoseVote := m.Voter && !chosen.has(m)
		if wouldLoseVote && isNeeded && c.keepsZoneRule(chosen.with(m)) {
			chosen = chosen.with(m)
		}
	}
	return chosen
}

// chooseOneInEachZone returns the voters that autopilot does not manage, and the best candidate of
// each zone. A zone without a working member is left out if three other zones remain.
func (c cluster) chooseOneInEachZone() voters {
	chosen := voters(filter(c.currentVoters(), func(m member) bool { return !m.isCandidate() }))
	var zones []string
	for _, m := range c.rankCandidates() {
		isNeeded := c.spansEnoughZones() && len(zones) < minSafeZones
		if !slices.Contains(zones, m.zone) && (c.isWorking(m) || isNeeded) {
			zones = append(zones, m.zone)
			chosen = chosen.with(m)
		}
	}
	return chosen
}

// addSpareVotes adds voters until minVoters of them work, as far as keepsZoneRule allows. With
// three zones, a second voter in one zone requires a second voter in another zone.
func (c cluster) addSpareVotes(chosen voters) voters {
	candidates := filter(c.rankCandidates(), func(m member) bool { return !chosen.has(m) && (m.Voter || c.isWorking(m)) })
	for grown := chosen; chosen.count(c.isWorking) < c.minVoters; {
		isUseful := c.isWorking
		if !c.keepsZoneRule(grown) { // a zone has half of the votes; even a failed voter elsewhere restores the balance
			isUseful = func(m member) bool { return !grown.holdsHalf(m.zone) }
		}
		useful := filter(candidates, func(m member) bool { return !grown.has(m) && isUseful(m) })
		if len(useful) == 0 {
			break
		}
		grown = grown.with(slices.MinFunc(useful, func(a, b member) int {
			return cmp.Or(compareTrueFirst(c.isWorking(a), c.isWorking(b)), grown.countInZone(a.zone)-grown.countInZone(b.zone))
		}))
		if c.keepsZoneRule(grown) {
			chosen = grown
		}
	}
	return chosen
}
