package autopilot

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

// unfit is the health of a member that has the log, but reports a failing disk or does not answer calls.
const unfit raftnode.Health = "unfit"

// member is the leader's view of a member.
type member struct {
	raftnode.Member
	zone             string
	standby, demoted bool
	ready            bool          // it serves, by its own account
	lasted           time.Duration // how long it has had its health
}

// cluster holds all inputs of a decision.
type cluster struct {
	members []member
	led     time.Duration // by this leader

	stableAfter     time.Duration
	removeDeadAfter time.Duration // 0: never
	minVoters       int
	leaderZone      string
}

type action string

const (
	promote  action = "promote"
	demote   action = "demote"
	remove   action = "remove"
	transfer action = "transfer leadership"
)

// step is one change. The zero step changes nothing.
type step struct {
	action action
	member raftnode.Peer
	why    string
	swap   bool // a demotion that makes room for the promotion that follows
}

// nextStep demotes a voter before it promotes its replacement. In the other order the quorum would grow
// for a moment, and one zone's failure could take two of its votes.
func (c cluster) nextStep() step {
	promotion := c.nextPromotion()
	return cmp.Or(c.demotionBefore(promotion), promotion, c.nextDemotion(), c.nextRemoval(), c.nextHandover())
}

// demotionBefore returns the demotion that would follow a promotion, if the voters that remain
// until the promotion have a stable majority.
func (c cluster) demotionBefore(promotion step) step {
	if promotion.action == "" {
		return step{}
	}
	after := c
	after.members = slices.Clone(c.members)
	for i, m := range after.members {
		after.members[i].Voter = m.Voter || m.ID == promotion.member.ID
	}
	s := after.nextDemotion()
	remains := func(m member) bool { return m.Voter && m.ID != s.member.ID }
	stable := c.countMembers(func(m member) bool { return remains(m) && c.isStable(m) })
	if s.action == "" || s.member == promotion.member || 2*stable <= c.countMembers(remains) {
		return step{}
	}
	s.why, s.swap = s.why+"; "+promotion.member.Name+" gets its vote", true
	return s
}

func (c cluster) isStable(m member) bool {
	return m.Health == raftnode.Healthy && m.lasted >= c.stableAfter
}

// isWorking reports whether a member counts as healthy. The answer changes only after stableAfter, so
// that a restart or a short outage moves no vote.
func (c cluster) isWorking(m member) bool {
	if m.Voter {
		return m.Health == raftnode.Healthy || m.lasted < c.stableAfter
	}
	return c.isStable(m)
}

func (c cluster) countMembers(which func(member) bool) (n int) {
	for _, m := range c.members {
		if which(m) {
			n++
		}
	}
	return n
}

// rankCandidates returns the members whose votes autopilot moves, the most suitable first.
func (c cluster) rankCandidates() []member {
	all := slices.DeleteFunc(slices.Clone(c.members), func(m member) bool { return m.zone == "" || m.demoted })
	slices.SortFunc(all, func(a, b member) int {
		return cmp.Or(compareTrueFirst(c.isWorking(a), c.isWorking(b)), compareTrueFirst(!a.standby, !b.standby), compareTrueFirst(a.Voter, b.Voter),
			compareTrueFirst(a.Leader, b.Leader), cmp.Compare(a.Name, b.Name))
	})
	return all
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

// bestOf returns the most suitable candidate in the zone of a candidate.
func bestOf(candidates []member, zone string) member {
	return candidates[slices.IndexFunc(candidates, func(m member) bool { return m.zone == zone })]
}

func (c cluster) nextPromotion() step {
	candidates := c.rankCandidates()
	spare := slices.DeleteFunc(slices.Clone(candidates), func(m member) bool { return m.Voter || !c.isWorking(m) })
	for _, m := range spare {
		served := c.countMembers(func(o member) bool { return o.zone == m.zone && o.Voter && c.isWorking(o) }) > 0
		if bestOf(candidates, m.zone).ID == m.ID && (m.ready || !served) { // until it is ready, its zone would have two votes
			return step{action: promote, member: m.Peer, why: "it is the most suitable node of zone " + m.zone}
		}
	}
	if working := c.countMembers(func(m member) bool { return m.Voter && c.isWorking(m) }); working < c.minVoters && len(spare) > 0 {
		return step{action: promote, member: spare[0].Peer, why: fmt.Sprintf("fewer than %d voters work", c.minVoters)}
	}
	return step{}
}

func (c cluster) nextDemotion() step {
	candidates := c.rankCandidates()
	for _, m := range slices.Backward(candidates) {
		best := bestOf(candidates, m.zone)
		others := c.countMembers(func(o member) bool { return o.Voter && c.isStable(o) && o.ID != m.ID })
		switch {
		case !m.Voter || others < c.minVoters:
		case !c.isWorking(m):
			return step{action: demote, member: m.Peer, why: fmt.Sprintf("it has been %s for %v", m.Health, m.lasted.Round(time.Second))}
		case best.ID != m.ID && best.Voter && c.isStable(best) && best.ready:
			return step{action: demote, member: m.Peer, why: "zone " + m.zone + " has a more suitable node"}
		}
	}
	return step{}
}

// nextRemoval removes nobody while several members are silent: that is more likely a fault of the network.
func (c cluster) nextRemoval() step {
	silent := func(m member) bool { return m.Health == raftnode.Silent }
	if c.removeDeadAfter == 0 || c.countMembers(silent) != 1 {
		return step{}
	}
	m := c.members[slices.IndexFunc(c.members, silent)]
	if m.lasted < c.removeDeadAfter || c.countMembers(func(o member) bool { return o.Voter && c.isStable(o) }) < c.minVoters {
		return step{}
	}
	return step{action: remove, member: m.Peer, why: fmt.Sprintf("it has been silent for %v", m.lasted.Round(time.Second))}
}

// tenure is the minimum time, in multiples of stableAfter, that a leader outside the preferred zone
// stays in office. The previous leader may have had a reason to hand over.
const tenure = 6

func (c cluster) nextHandover() step {
	preferred := func(m member) bool { return m.zone == c.leaderZone }
	if c.leaderZone == "" || c.led < tenure*c.stableAfter || c.countMembers(func(m member) bool { return m.Leader && preferred(m) }) > 0 {
		return step{}
	}
	for _, m := range c.rankCandidates() {
		if preferred(m) && m.Voter && m.ready && c.isStable(m) {
			return step{action: transfer, member: m.Peer, why: "it is in the preferred zone, " + m.zone}
		}
	}
	return step{}
}
