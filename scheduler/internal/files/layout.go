package files

import (
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/raftnode"
	"github.com/weirbuild/weir/scheduler/internal/zones"
)

// nearRoundTrip is the longest round trip to a node that counts as being on the same site, if zones do not tell.
const nearRoundTrip = 5 * time.Millisecond

// layout says where the members are at one moment, as seen from this node.
type layout struct {
	self    raftnode.NodeID
	members []raftnode.Member
	zones   zones.Map
	far     map[raftnode.NodeID]bool // on another site
}

func (s *Service) readLayout() layout {
	l := layout{self: s.node.ID(), members: s.node.Members(), far: map[raftnode.NodeID]bool{}}
	l.zones = zones.Read(s.Store, l.members)
	for _, m := range l.members {
		if m.ID != l.self && !l.zones.Together(l.self, m.ID) {
			l.far[m.ID] = l.zones.Apart(l.self, m.ID) || s.Peers.Line(string(m.ID)).RoundTrip > nearRoundTrip
		}
	}
	return l
}

// copyRule says which copies make a piece durable.
type copyRule struct {
	counted []raftnode.NodeID // the members whose copies count
	needed  int
	zones   zones.Map // nil: one zone is enough
}

// ruleFor asks for a majority of the voters, or for one copy of a cache.
func (l layout) ruleFor(b *fsm.Bundle) copyRule {
	r := copyRule{needed: 1}
	for _, m := range l.members {
		if m.Voter || b.Kind == cacheKind {
			r.counted = append(r.counted, m.ID)
		}
	}
	if b.Kind != cacheKind {
		r.needed = len(r.counted)/2 + 1
	}
	if l.zones.NeedsTwo() {
		r.zones = l.zones
	}
	return r
}

func (r copyRule) counts(id raftnode.NodeID) bool { return slices.Contains(r.counted, id) }

func (r copyRule) hasEnoughCopies(holders []raftnode.NodeID) bool {
	copies := 0
	for _, id := range holders {
		if r.counts(id) {
			copies++
		}
	}
	return copies >= r.needed
}

// lacksZone reports whether the loss of one zone could take all copies, in a cluster that should survive it.
// A majority does not rule that out while votes move, or if one zone has most of them.
func (r copyRule) lacksZone(holders []raftnode.NodeID) bool {
	return r.zones != nil && !r.zones.SpansTwo(holders)
}
