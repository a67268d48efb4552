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

// member is what the leader knows about a member.
type member struct {
	raftnode.Member
	zone             string
	standby, demoted bool
	ready            bool          // it serves, by its own account
	lasted           time.Duration // how long it has had its health
}

// cluster is all that a decision depends on.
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

// next takes a vote before it gives it to another member. In the other order the quorum would grow
// for a moment, and two of its votes could fail with one zone.
func (c cluster) next() step {
	promotion := c.promotion()
	return cmp.Or(c.demotionBefore(promotion), promotion, c.demotion(), c.removal(), c.handover())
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
	s := after.demotion()
	remains := func(m member) bool { return m.Voter && m.ID != s.member.ID }
	stable := c.count(func(m member) bool { return remains(m) && c.stable(m) })
	if s.action == "" || s.member == promotion.member || 2*stable <= c.count(remains) {
		return step{}
	}
	s.why, s.swap = s.why+"; "+promotion.member.Name+" gets its vote", true
	return s
}

func (c cluster) stable(m member) bool {
	return m.Health == raftnode.Healthy && m.lasted >= c.stableAfter
}

// works changes only after stableAfter, so that a restart or a short outage moves no vote.
func (c cluster) works(m member) bool {
	if m.Voter {
		return m.Health == raftnode.Healthy || m.lasted < c.stableAfter
	}
	return c.stable(m)
}

func (c cluster) count(which func(member) bool) (n int) {
	for _, m := range c.members {
		if which(m) {
			n++
		}
	}
	return n
}

// candidates returns the members whose votes autopilot moves, the most suitable first.
func (c cluster) candidates() []member {
	all := slices.DeleteFunc(slices.Clone(c.members), func(m member) bool { return m.zone == "" || m.demoted })
	slices.SortFunc(all, func(a, b member) int {
		return cmp.Or(first(c.works(a), c.works(b)), first(!a.standby, !b.standby), first(a.Voter, b.Voter),
			first(a.Leader, b.Leader), cmp.Compare(a.Name, b.Name))
	})
	return all
}

// first orders true before false.
func first(a, b bool) int {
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

func (c cluster) promotion() step {
	candidates := c.candidates()
	spare := slices.DeleteFunc(slices.Clone(candidates), func(m member) bool { return m.Voter || !c.works(m) })
	for _, m := range spare {
		served := c.count(func(o member) bool { return o.zone == m.zone && o.Voter && c.works(o) }) > 0
		if bestOf(candidates, m.zone).ID == m.ID && (m.ready || !served) { // until it is ready, its zone would have two votes
			return step{action: promote, member: m.Peer, why: "it is the most suitable node of zone " + m.zone}
		}
	}
	if working := c.count(func(m member) bool { return m.Voter && c.works(m) }); working < c.minVoters && len(spare) > 0 {
		return step{action: promote, member: spare[0].Peer, why: fmt.Sprintf("fewer than %d voters work", c.minVoters)}
	}
	return step{}
}

func (c cluster) demotion() step {
	candidates := c.candidates()
	for _, m := range slices.Backward(candidates) {
		best := bestOf(candidates, m.zone)
		others := c.count(func(o member) bool { return o.Voter && c.stable(o) && o.ID != m.ID })
		switch {
		case !m.Voter || others < c.minVoters:
		case !c.works(m):
			return step{action: demote, member: m.Peer, why: fmt.Sprintf("it has been %s for %v", m.Health, m.lasted.Round(time.Second))}
		case best.ID != m.ID && best.Voter && c.stable(best) && best.ready:
			return step{action: demote, member: m.Peer, why: "zone " + m.zone + " has a more suitable node"}
		}
	}
	return step{}
}

// removal removes nobody while several members are silent: that is more likely a fault of the network.
func (c cluster) removal() step {
	silent := func(m member) bool { return m.Health == raftnode.Silent }
	if c.removeDeadAfter == 0 || c.count(silent) != 1 {
		return step{}
	}
	m := c.members[slices.IndexFunc(c.members, silent)]
	if m.lasted < c.removeDeadAfter || c.count(func(o member) bool { return o.Voter && c.stable(o) }) < c.minVoters {
		return step{}
	}
	return step{action: remove, member: m.Peer, why: fmt.Sprintf("it has been silent for %v", m.lasted.Round(time.Second))}
}

// tenure is how many times stableAfter a leader outside the preferred zone leads at least. The last
// leader may have had a reason to hand over.
const tenure = 6

func (c cluster) handover() step {
	preferred := func(m member) bool { return m.zone == c.leaderZone }
	if c.leaderZone == "" || c.led < tenure*c.stableAfter || c.count(func(m member) bool { return m.Leader && preferred(m) }) > 0 {
		return step{}
	}
	for _, m := range c.candidates() {
		if preferred(m) && m.Voter && m.ready && c.stable(m) {
			return step{action: transfer, member: m.Peer, why: "it is in the preferred zone, " + m.zone}
		}
	}
	return step{}
}
