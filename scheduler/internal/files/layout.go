package files

import (
	"slices"
	"time"

	"github.com/weirbuild/weir/fsm"
	"github.com/weirbuild/weir/proto/reason"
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
	far     map[raftnode.NodeID]bool // the members that are at another site than this node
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
	zones   zones.Map // if set, the copies must span two of these zones
}

// ruleFor returns the copyRule of a bundle: a copy on a majority of the voters, or on any one
// member for a cache.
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

// judgeFailures returns the reason for refusing an upload that too few members have stored, and
// advice for the user. The reason tells a worker how long to retry: not at all for Full, five
// minutes for StoreBroken, and as long as its lease lasts for Busy. So Busy must not be returned if
// enough members answer and only their disks fail. The cluster would keep renewing the lease, and
// the worker would retry for ever.
func (r copyRule) judgeFailures(failures map[raftnode.NodeID]error) (why, advice string) {
	var full, broken, away int
	for _, id := range r.counted {
		switch err := failures[id]; {
		case err == nil:
		case hasReason(err, reason.Full):
			full++
		case hasReason(err, reason.StoreBroken):
			broken++
		default:
			away++
		}
	}
	switch surplus := len(r.counted) - r.needed; {
	case full > surplus:
		return reason.Full, "ask an operator to make room"
	case full+broken > surplus:
		return reason.StoreBroken, "ask an operator to repair the disks"
	case full+broken > 0 && away <= surplus:
		return reason.StoreBroken, "ask an operator to start the missing nodes, or to make room on the others or repair their disks"
	}
	return reason.Busy, "try again"
}

// lacksZone reports whether all copies are in one zone, in a cluster that should survive the loss
// of a zone. That can happen even with copies on a majority, while votes move or if one zone has
// most of the votes.
func (r copyRule) lacksZone(holders []raftnode.NodeID) bool {
	return r.zones != nil && !r.zones.SpansTwo(holders)
}
