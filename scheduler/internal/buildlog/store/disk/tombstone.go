package disk

import (
	"slices"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// tombstone is a drop record that must be kept as long as another segment between lo and hi may
// hold records of the dropped log. Without it, those records would become a log again when the
// store is next opened.
type tombstone struct {
	key    store.Key
	gen    uint64
	pos    uint32
	lo, hi segmentID
}

// addTombstone tracks a drop record that was written to seg, if the record is still needed. copying
// means that compaction is running, so there may be copies of records that the index does not know.
func (ix *index) addTombstone(t tombstone, seg segmentID, copying bool) {
	if copying {
		t.lo, t.hi = widenRange(t.lo, t.hi, seg)
	}
	for id := range ix.stale {
		t.lo, t.hi = widenRange(t.lo, t.hi, id)
	}
	if ix.isTombstoneNeeded(t, seg) {
		ix.segs[seg].tombstones = append(ix.segs[seg].tombstones, t)
	}
}

// pruneTombstones forgets a segment's tombstones that are no longer needed.
func (ix *index) pruneTombstones(g *segment) {
	g.tombstones = slices.DeleteFunc(g.tombstones, func(t tombstone) bool { return !ix.isTombstoneNeeded(t, g.id) })
}

// widenRange extends the range of segments from lo to hi so that it includes id. The range from 0
// to 0 is empty.
func widenRange(lo, hi, id segmentID) (segmentID, segmentID) {
	if id == 0 {
		return lo, hi
	}
	if lo == 0 {
		return id, id
	}
	return min(lo, id), max(hi, id)
}

// isTombstoneNeeded reports whether a segment may hold records that the tombstone voids.
func (ix *index) isTombstoneNeeded(t tombstone, own segmentID) bool {
	if t.lo == 0 {
		return false
	}
	if int(t.hi-t.lo) < len(ix.segs) {
		for id := t.lo; id <= t.hi; id++ {
			if ix.segs[id] != nil && id != own {
				return true
			}
		}
		return false
	}
	for id := range ix.segs {
		if t.lo <= id && id <= t.hi && id != own {
			return true
		}
	}
	return false
}

// isLiveRecord reports whether the index has a record at m.from. It does not know about tombstones,
// which each segment lists itself.
func (ix *index) isLiveRecord(m movedRecord) bool {
	switch e := ix.logs[m.key]; m.kind {
	case kindData:
		if e == nil || e.gen != m.gen {
			return false
		}
		p, ok := e.findPiece(m.off)
		return ok && p.off == m.off && p.at == m.from
	case kindComplete:
		return e != nil && e.gen == m.gen && e.completion == m.from
	case kindExpire:
		x, ok := ix.expired[m.key]
		return ok && x.at == m.from
	default:
		return false
	}
}

// applyMove points the index at a record's durable copy, if the record is still live.
func (ix *index) applyMove(m movedRecord) {
	if !ix.isLiveRecord(m) {
		return
	}
	switch m.kind {
	case kindData:
		ix.logs[m.key].movePiece(m.off, m.from, m.to)
	case kindComplete:
		ix.logs[m.key].completion = m.to
	case kindExpire:
		x := ix.expired[m.key]
		x.lo, x.hi = widenRange(x.lo, x.hi, m.from.seg)
		x.at = m.to
		ix.expired[m.key] = x
	}
	ix.adjustLiveBytes(m.from, -m.size())
	ix.adjustLiveBytes(m.to, m.size())
}

// moveTombstones transfers g's tombstones to the segments that they were copied to.
func (ix *index) moveTombstones(g *segment, moves []movedRecord) {
	to := make(map[uint32]place, len(moves))
	for _, m := range moves {
		to[m.from.pos] = m.to
	}
	g.tombstones = slices.DeleteFunc(g.tombstones, func(t tombstone) bool {
		at, ok := to[t.pos]
		if dst := ix.segs[at.seg]; ok && dst != nil {
			t.pos = at.pos
			dst.tombstones = append(dst.tombstones, t)
			return true
		}
		return false
	})
}
