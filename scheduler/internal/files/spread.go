package files

import (
	"cmp"
	"slices"
	"time"

	"github.com/weirbuild/weir/raftnode"
)

const (
	// A push to another site is late, and a second push starts, after hedgeDelay plus hedgeFactor
	// times the estimate for the next best node. If this node's own link is the bottleneck, that
	// estimate is just as long, which avoids a second push that would only slow the first.
	hedgeDelay  = 500 * time.Millisecond
	hedgeFactor = 2
	// quietTimeout is how long a node may send no byte during a push before it counts as away.
	quietTimeout = 2 * time.Second
)

// spread decides how one piece reaches all members. The piece is pushed to the nodes of this site, and to one node
// of another site. Once that one has it, the rest fetch it. It reads no clock: callers pass the time.
type spread struct {
	layout
	rule   copyRule
	size   int64
	speeds *speeds                         // measured speeds of pushes
	heard  func(raftnode.NodeID) time.Time // when bytes last arrived from a member

	waiting []raftnode.Member
	running map[raftnode.NodeID]transfer
	holders []raftnode.NodeID
}

// transfer is a copy to one member.
type transfer struct {
	to        raftnode.Member
	fetchFrom []raftnode.NodeID // the nodes to fetch from, best first; nil: this node pushes the piece
	begun     time.Time
}

func newSpread(l layout, rule copyRule, size int64, pushes *speeds, heard func(raftnode.NodeID) time.Time) *spread {
	return &spread{
		layout: l, rule: rule, size: size, speeds: pushes, heard: heard,
		waiting: slices.Clone(l.members), running: map[raftnode.NodeID]transfer{},
	}
}

// beginNext returns a transfer that should begin now, and counts it as running.
func (s *spread) beginNext(now time.Time) (transfer, bool) {
	slices.SortStableFunc(s.waiting, func(a, b raftnode.Member) int {
		return cmp.Or(cmp.Compare(s.rank(a, now), s.rank(b, now)), cmp.Compare(s.estimate(a, now), s.estimate(b, now)))
	})
	hasLeftSite := slices.ContainsFunc(s.holders, func(id raftnode.NodeID) bool { return s.far[id] })
	for i, m := range s.waiting {
		t := transfer{to: m, begun: now}
		switch {
		case !s.far[m.ID]:
		case s.isEnteringZone(m.ID, now):
			continue
		case hasLeftSite:
			t.fetchFrom = s.orderHolders()
		case s.size > smallPieceBytes && !s.needsPushTo(m, now):
			continue
		}
		s.waiting = slices.Delete(s.waiting, i, i+1)
		s.running[m.ID] = t
		if t.fetchFrom == nil {
			s.speeds.beginTransfer(m.ID, s.size, now)
		}
		return t, true
	}
	return transfer{}, false
}

func (s *spread) endTransfer(id raftnode.NodeID, isStored bool, now time.Time) {
	if s.running[id].fetchFrom == nil {
		s.speeds.endTransfer(id, s.size, isStored, now)
	}
	delete(s.running, id)
	if isStored {
		s.holders = append(s.holders, id)
	}
}

// The ranks of members as targets of a push, the best first.
const (
	voterRank = iota
	nonvoterRank
	unreliableRank
)

func (s *spread) rank(m raftnode.Member, now time.Time) int {
	switch {
	case m.Health == raftnode.Silent, s.speeds.of(m.ID).hasFailed(now):
		return unreliableRank
	case !m.Voter:
		return nonvoterRank
	}
	return voterRank
}

func (s *spread) estimate(m raftnode.Member, now time.Time) time.Duration {
	return s.speeds.of(m.ID).estimate(s.size, now)
}

// isQuiet reports whether the target of a push seems to be away.
func (s *spread) isQuiet(t transfer, now time.Time) bool {
	return t.fetchFrom == nil && now.Sub(t.begun) > quietTimeout && now.Sub(s.heard(t.to.ID)) > quietTimeout
}

// isEnteringZone reports whether the piece is being pushed to another node in a member's zone.
func (s *spread) isEnteringZone(id raftnode.NodeID, now time.Time) bool {
	for other, t := range s.running {
		if t.fetchFrom == nil && s.zones.Together(id, other) && !s.isQuiet(t, now) {
			return true
		}
	}
	return false
}

// needsPushTo reports whether every push to another site is quiet, or late compared with one to this member.
func (s *spread) needsPushTo(m raftnode.Member, now time.Time) bool {
	for id, t := range s.running {
		if !s.far[id] || s.isQuiet(t, now) {
			continue
		}
		isLate := now.Sub(t.begun) > hedgeDelay+hedgeFactor*s.estimate(m, now)
		if !isLate || s.rank(m, now) > s.rank(t.to, now) {
			return false
		}
	}
	return true
}

// orderHolders returns the nodes that have the piece, as sources for a fetch. Those at this site
// come last, since this site's link is still carrying the rest of the upload.
func (s *spread) orderHolders() []raftnode.NodeID {
	var far, near []raftnode.NodeID
	for _, id := range s.holders {
		if s.far[id] {
			far = append(far, id)
		} else {
			near = append(near, id)
		}
	}
	return append(far, near...)
}

// isDurable reports whether the piece may be acknowledged. It waits for a second zone only while a node there may
// still take the piece.
func (s *spread) isDurable(now time.Time) bool {
	if !s.rule.hasEnoughCopies(s.holders) {
		return false
	}
	if !s.rule.lacksZone(s.holders) {
		return true
	}
	mayHelp := func(m raftnode.Member) bool { return m.Health != raftnode.Silent && s.zones.AddsZone(m.ID, s.holders) }
	for _, t := range s.running {
		if mayHelp(t.to) && !s.isQuiet(t, now) {
			return false
		}
	}
	return !slices.ContainsFunc(s.waiting, mayHelp)
}
