package autopilot

import "slices"

// tenure is how long a new leader waits before it hands over to a preferred zone, in multiples of
// stableAfter. A node in that zone may have just given up the leadership, and should not get it
// back at once.
const tenure = 6

// rankZone returns a zone's place among those that are preferred for the leader. The others share the last place.
func (c cluster) rankZone(zone string) int {
	i := slices.Index(c.leaderZones, zone)
	if i < 0 {
		return len(c.leaderZones)
	}
	return i
}

// findSuccessor returns the voter in the most preferred zone that could lead now.
func (c cluster) findSuccessor(chosen voters) (_ member, ok bool) {
	fit := filter(chosen, func(m member) bool {
		isStableVoter := m.Voter && m.ready && c.isStable(m)
		return isStableVoter && !m.Leader && c.currentVoters().canElect(m, member.isHealthy)
	})
	if len(fit) == 0 {
		return member{}, false
	}
	return slices.MinFunc(fit, func(a, b member) int { return c.rankZone(a.zone) - c.rankZone(b.zone) }), true
}

// planHandoverTo transfers the leadership to one of the chosen voters, because the current leader
// is about to lose its vote.
func (c cluster) planHandoverTo(chosen voters) []step {
	next, ok := c.findSuccessor(chosen)
	if !ok {
		return nil
	}
	return []step{{action: transfer, member: next.Peer, why: "this leader is to give up its vote"}}
}

// planHandover transfers the leadership to a zone that is preferred to the leader's own. A new
// leader first waits for its tenure, unless the most preferred zone is down: that failure explains
// the last election, so there is no reason to wait.
func (c cluster) planHandover() []step {
	next, ok := c.findSuccessor(c.chooseVoters())
	if !ok || c.rankZone(next.zone) >= c.rankZone(c.leader().zone) {
		return nil
	}
	isFirstZoneUp := slices.ContainsFunc(c.members, func(m member) bool { return c.rankZone(m.zone) == 0 && m.isHealthy() })
	if isFirstZoneUp && c.led < tenure*c.stableAfter {
		return nil
	}
	return []step{{action: transfer, member: next.Peer, why: "it is in a preferred zone, " + next.zone}}
}
