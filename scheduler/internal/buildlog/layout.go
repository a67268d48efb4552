package buildlog

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

// layout is a snapshot of the cluster's members and their zones.
type layout struct {
	self   raftnode.NodeID
	others []raftnode.Member // sorted by id
	quorum int
	zones  zones.Map
}

func (s *Service) readLayout() layout {
	members := s.Peers.Members()
	l := layout{self: s.Self, zones: zones.Read(s.Store, members)}
	voters := 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.ID != s.Self {
			l.others = append(l.others, m)
		}
	}
	slices.SortFunc(l.others, func(a, b raftnode.Member) int { return cmp.Compare(a.ID, b.ID) })
	l.quorum = voters/2 + 1
	return l
}

func (l layout) isVoter(id raftnode.NodeID) bool {
	return slices.ContainsFunc(l.others, func(m raftnode.Member) bool { return m.ID == id && m.Voter })
}

func (l layout) isSilent(id raftnode.NodeID) bool {
	return slices.ContainsFunc(l.others, func(m raftnode.Member) bool { return m.ID == id && m.Health == raftnode.Silent })
}

// ownZoneFirst returns the ids sorted so that the nodes in this node's zone come first.
func (l layout) ownZoneFirst(ids []raftnode.NodeID) []raftnode.NodeID {
	return slices.SortedStableFunc(slices.Values(ids), func(a, b raftnode.NodeID) int {
		return falseFirst(!l.zones.Together(l.self, a), !l.zones.Together(l.self, b))
	})
}

// chooseReplicaTargets selects the peers that get copies of logs: enough voters for a majority, and
// at least two if there are that many. If the cluster should survive the loss of a zone, it
// includes a working peer in another zone, even a nonvoter.
func (l layout) chooseReplicaTargets(current []raftnode.NodeID, failedAt map[raftnode.NodeID]time.Time) (chosen []raftnode.NodeID) {
	// Prefer peers that work, then peers that do not put a second copy into another zone, then the
	// current targets.
	compare := func(a, b raftnode.NodeID) int {
		return cmp.Or(
			falseFirst(l.isSilent(a), l.isSilent(b)),
			failedAt[a].Compare(failedAt[b]),
			falseFirst(l.entersZoneAgain(a, chosen), l.entersZoneAgain(b, chosen)),
			falseFirst(!slices.Contains(current, a), !slices.Contains(current, b)),
			falseFirst(!l.zones.Together(l.self, a), !l.zones.Together(l.self, b)),
		)
	}
	var voters, outside []raftnode.NodeID
	for _, m := range l.others {
		if m.Voter {
			voters = append(voters, m.ID)
		}
		if l.zones.Apart(l.self, m.ID) {
			outside = append(outside, m.ID)
		}
	}
	for want := min(len(voters), max(2, l.quorum-1)); len(chosen) < want; {
		best := slices.MinFunc(voters, compare)
		chosen = append(chosen, best)
		voters = slices.DeleteFunc(voters, func(id raftnode.NodeID) bool { return id == best })
	}
	worksOutside := func(id raftnode.NodeID) bool {
		return slices.Contains(outside, id) && !l.isSilent(id) && failedAt[id].IsZero()
	}
	if !l.zones.NeedsTwo() || slices.ContainsFunc(chosen, worksOutside) {
		return chosen
	}
	outside = slices.DeleteFunc(slices.Clone(outside), func(id raftnode.NodeID) bool { return !worksOutside(id) })
	if len(outside) == 0 {
		return chosen
	}
	return append(chosen, slices.MinFunc(outside, compare))
}

func (l layout) entersZoneAgain(id raftnode.NodeID, chosen []raftnode.NodeID) bool {
	return l.zones.Apart(l.self, id) && !l.zones.AddsZone(id, chosen)
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
