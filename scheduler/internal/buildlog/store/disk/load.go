package disk

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-hclog"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// The index is only in memory, so opening the store rebuilds it from the segments, oldest first. A segment's
// records are listed in its sidecar file. A segment without a usable sidecar is read in full.
//
// A key can be used again after a drop, so each log has a generation number. The highest generation of a key
// wins, and a drop or expiry record cancels all records of its key up to its own generation. If a record
// appears twice, the later copy counts. A complete log with a hole is marked as damaged, and an incomplete log
// is cut at the hole.
//
// A drop record is also called a tombstone. Like an expiry record, it must stay on disk while any segment may hold
// records that it cancels. So the loader works out, for each, the range of those segments.

// loader builds the index from the files. A log's records may come in any order of offsets,
// since compaction copies them to later segments.
type loader struct {
	open    opener
	dir     string
	log     hclog.Logger
	ix      *index
	removed map[store.Key]*lastRemoval
}

// lastRemoval is the last drop or expiry record of a key, with the range of segments that hold
// records which it invalidates.
type lastRemoval struct {
	gen    uint64
	kind   kind
	at     place
	lo, hi segmentID
}

// loadIndex reads the directory and cuts off torn tails. It returns the segment to append to, or nil
// if there is none.
func loadIndex(open opener, dir string, log hclog.Logger) (ix *index, active *segment, err error) {
	l := &loader{open: open, dir: dir, log: log, ix: newIndex(), removed: map[store.Key]*lastRemoval{}}
	ids, err := listSegments(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, id := range ids { // Check all versions before changing any file.
		if err := checkVersion(segmentPath(dir, id)); err != nil {
			return nil, nil, err
		}
	}
	var last *segment
	for _, id := range ids {
		g, err := l.loadSegment(id)
		if err != nil {
			l.ix.closeSegments()
			return nil, nil, err
		}
		if g != nil {
			g.closed = true
			last = g
		}
		l.ix.nextSeg = id + 1
	}
	if err := l.finishIndex(); err != nil {
		l.ix.closeSegments()
		return nil, nil, err
	}
	// Append to the newest segment, unless it already has a sidecar. last.sidecar is that file's size.
	if last != nil && last.id == l.ix.nextSeg-1 && last.sidecar == 0 {
		last.closed = false
		return l.ix, last, nil
	}
	return l.ix, nil, nil
}

// closeSegments closes each segment's file, once no reader uses it.
func (ix *index) closeSegments() {
	for _, g := range ix.segs {
		g.closeWhenUnused()
	}
}

// listSegments returns the ids in order. It also removes sidecars whose write was interrupted.
func listSegments(dir string) ([]segmentID, error) {
	names, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("list segments: %w", err)
	}
	var ids []segmentID
	for _, n := range names {
		if _, suffix, _ := strings.Cut(n.Name(), sidecarSuffix); suffix == osfile.TempSuffix || suffix == ".tmp" {
			// Releases up to 0.3.0 used the suffix ".tmp".
			if err := os.Remove(filepath.Join(dir, n.Name())); err != nil {
				return nil, fmt.Errorf("remove unfinished segment index: %w", err)
			}
		}
		base, ok := strings.CutSuffix(n.Name(), segmentSuffix)
		if !ok {
			continue
		}
		id, err := strconv.ParseUint(base, 16, 32)
		if err != nil || segmentPath(dir, segmentID(id)) != filepath.Join(dir, n.Name()) {
			return nil, fmt.Errorf("list segments: %s is not a valid segment name: move it out of %s", n.Name(), dir)
		}
		ids = append(ids, segmentID(id))
	}
	slices.Sort(ids)
	return ids, nil
}

// loadSegment reads one segment. It returns nil if nothing in it can be used.
func (l *loader) loadSegment(id segmentID) (*segment, error) {
	g := &segment{id: id, path: segmentPath(l.dir, id)}
	info, err := os.Stat(g.path)
	if err != nil {
		return nil, fmt.Errorf("open segment: %w", err)
	}
	g.size = info.Size()
	if g.f, err = l.open(g.path, os.O_RDWR); err != nil {
		return nil, fmt.Errorf("open segment: %w", err)
	}
	records, err := l.readRecords(g)
	if errors.Is(err, errUnusable) {
		g.closeWhenUnused()
		return nil, l.quarantineSegment(g)
	}
	if err != nil {
		g.closeWhenUnused()
		return nil, err
	}
	g.durable = g.size
	l.ix.segs[id] = g
	for _, r := range records {
		l.indexRecord(r, g)
	}
	return g, nil
}

var errUnusable = errors.New("the segment's beginning is damaged")

// readRecords returns a segment's records, from its sidecar or by reading the whole segment.
func (l *loader) readRecords(g *segment) ([]scannedRecord, error) {
	s, records, size, err := readSidecar(sidecarPath(g.path), g.size)
	if err == nil {
		g.salt = s
		g.sidecar = size
		return records, nil
	}
	if !errors.Is(err, errNoSidecar) {
		return nil, err
	}
	pre := make([]byte, preambleSize)
	if n, err := g.f.ReadAt(pre, 0); err != nil && int64(n) < min(g.size, preambleSize) {
		return nil, fmt.Errorf("read segment %s: %w", g.path, err)
	}
	var ok bool
	if g.salt, ok = readPreamble(pre); !ok {
		return nil, errUnusable
	}
	res, err := scanSegment(g, g.size)
	if err != nil {
		return nil, err
	}
	for _, d := range res.damaged {
		l.log.Error("segment is damaged; the logs in it are marked as damaged", "segment", g.path, "position", d.pos, "bytes", d.size)
	}
	if res.end < g.size {
		l.log.Info("cut off a write that a crash interrupted", "segment", g.path, "position", res.end, "bytes", g.size-res.end)
		if err := errors.Join(g.f.Truncate(res.end), g.f.Datasync()); err != nil {
			return nil, fmt.Errorf("truncate segment %s: %w", g.path, err)
		}
		g.size = res.end
	}
	return res.records, nil
}

// quarantineSegment renames a segment whose preamble is unreadable. If a crash cut the segment off
// before its first record, it removes it.
func (l *loader) quarantineSegment(g *segment) error {
	if g.size <= preambleSize {
		return g.removeFiles()
	}
	aside := g.path + ".damaged"
	if err := os.Rename(g.path, aside); err != nil {
		return fmt.Errorf("set damaged segment aside: %w", err)
	}
	l.log.Error("segment is damaged from its beginning; it was set aside and the logs in it are marked as damaged",
		"segment", g.path, "position", 0, "bytes", g.size, "renamed_to", aside)
	return nil
}

// indexRecord adds one record to the index.
func (l *loader) indexRecord(r scannedRecord, g *segment) {
	at := place{g.id, r.pos}
	l.ix.nextGen = max(l.ix.nextGen, r.gen+1)

	// Skip a record that a known removal cancels, but widen that removal's range to this segment. A drop with the
	// removal's own generation is not skipped, and takes its place: it is a later copy, or the drop of an expired log.
	removal := l.removed[r.key]
	isDropOfSameGen := removal != nil && r.gen == removal.gen && r.kind == kindDrop
	if removal != nil && r.gen <= removal.gen && !isDropOfSameGen {
		removal.lo, removal.hi = widenRange(removal.lo, removal.hi, g.id)
		return
	}
	switch r.kind {
	case kindDrop, kindExpire:
		l.indexRemoval(r, at)
	case kindData, kindComplete:
		l.indexLogRecord(r, at)
	}
}

func (l *loader) indexRemoval(r scannedRecord, at place) {
	removal := l.removed[r.key]
	if removal == nil {
		removal = &lastRemoval{}
		l.removed[r.key] = removal
	}
	if removal.at != (place{}) { // The new removal must also cover the older removal's record.
		removal.lo, removal.hi = widenRange(removal.lo, removal.hi, removal.at.seg)
	}
	removal.gen = r.gen
	removal.kind = r.kind
	removal.at = at
	if e := l.ix.logs[r.key]; e != nil && e.gen <= r.gen {
		lo, hi := l.ix.removeLog(r.key, e)
		removal.lo, removal.hi = widenRange(removal.lo, removal.hi, lo)
		removal.lo, removal.hi = widenRange(removal.lo, removal.hi, hi)
	}
}

func (l *loader) indexLogRecord(r scannedRecord, at place) {
	e := l.ix.logs[r.key]
	if e == nil || e.gen < r.gen {
		// A newer generation replaces the log. To mark both ends of its range is enough here: finishIndex makes each
		// removal cover one unbroken range that includes all stale segments.
		if e != nil {
			lo, hi := l.ix.removeLog(r.key, e)
			l.markStale(lo)
			l.markStale(hi)
		}
		e = &entry{gen: r.gen}
		l.ix.logs[r.key] = e
		l.ix.incomplete++
	}
	if e.gen > r.gen {
		l.markStale(at.seg)
		return
	}
	if r.kind == kindComplete {
		if e.isComplete() {
			l.ix.adjustLiveBytes(e.completion, -r.size())
			l.markStale(e.completion.seg)
		} else {
			l.ix.incomplete--
		}
		e.completion = at
		e.size = r.off // a completion record has the log's size as its offset
		l.ix.adjustLiveBytes(at, r.size())
		return
	}
	l.indexPiece(e, pieceOf(r.record, at))
}

// markStale records that a segment is stale: it holds records that the index does not point to, and that a
// later removal must still cancel. A crash during compaction leaves such duplicates.
func (l *loader) markStale(id segmentID) {
	if id != 0 {
		l.ix.stale[id] = struct{}{}
	}
}

// indexPiece adds a piece to a log's entry. If it is a later copy of a known piece, it replaces
// that piece.
func (l *loader) indexPiece(e *entry, p piece) {
	l.ix.adjustLiveBytes(p.at, p.storedSize())
	old, ok := e.findPiece(p.off)
	isCopy := ok && old.off == p.off &&
		old.size == p.size && old.packed == p.packed
	if isCopy && e.movePiece(p.off, old.at, p.at) {
		l.ix.adjustLiveBytes(old.at, -old.storedSize())
		l.markStale(old.at.seg)
		return
	}

	// The entry holds the piece at offset 0 itself, and the others in e.more, sorted by offset. addPiece only
	// appends to e.more, but here pieces come in any order.
	if p.off == 0 || e.more == nil {
		e.addPiece(p)
		return
	}
	i, _ := slices.BinarySearchFunc(*e.more, p.off, func(q piece, off int64) int { return cmp.Compare(q.off, off) })
	*e.more = slices.Insert(*e.more, i, p)
}

// finishIndex checks the logs for holes, and applies the drops and expiries.
func (l *loader) finishIndex() error {
	for k, e := range l.ix.logs {
		end, whole := e.contiguousEnd()
		switch {
		case e.isComplete() && end == e.size:
		case e.isComplete():
			e.damaged = true
			l.log.Error("log is damaged; drop it and copy it again", "log", k, "intact_bytes", end, "bytes", e.size)
		case whole:
			e.size = end
		default:
			if err := l.truncateAtHole(k, e, end); err != nil {
				return err
			}
		}
	}
	for k, removal := range l.removed {
		l.applyRemoval(k, removal)
	}
	return nil
}

// applyRemoval adds the last drop or expiry of a key to the index. An expiry is remembered as such, so that readers
// learn why the log is gone. If the key has a newer log, it only cancels old records, like a drop.
// Both kinds cover all stale segments, since the index does not know whose records those hold.
func (l *loader) applyRemoval(k store.Key, removal *lastRemoval) {
	if removal.kind == kindExpire && l.ix.logs[k] == nil {
		x := expiry{gen: removal.gen, at: removal.at, lo: removal.lo, hi: removal.hi}
		for id := range l.ix.stale {
			x.lo, x.hi = widenRange(x.lo, x.hi, id)
		}
		l.ix.expired[k] = x
		l.ix.adjustLiveBytes(removal.at, headerSize)
		return
	}
	// The last argument says that no compaction runs.
	l.ix.addTombstone(tombstone{key: k, gen: removal.gen, pos: removal.at.pos, lo: removal.lo, hi: removal.hi}, removal.at.seg, false)
}

// contiguousEnd returns the offset of the log's first hole, or the log's end with whole set to true
// if there is no hole.
func (e *entry) contiguousEnd() (end int64, whole bool) {
	for p := range e.allPieces {
		if p.off != end {
			return end, false
		}
		end = p.end()
	}
	return end, true
}

// truncateAtHole shortens an incomplete log to the part before its first hole; the worker sends the
// rest again. It voids the later records on disk, since the rest may arrive in different pieces.
func (l *loader) truncateAtHole(k store.Key, e *entry, end int64) error {
	l.log.Warn("log has a hole; truncating it there", "log", k, "intact_bytes", end)
	kept := &entry{gen: e.gen, size: end}
	for p := range e.allPieces {
		if p.end() <= end {
			kept.addPiece(p)
			continue
		}
		if err := l.voidRecord(p.toRecord(kindVoid, k, e.gen), p.at); err != nil {
			return err
		}
		l.ix.adjustLiveBytes(p.at, -p.storedSize())
	}
	*e = *kept
	return nil
}

// voidRecord cancels a record by overwriting its header with r, a kindVoid record.
func (l *loader) voidRecord(r record, at place) error {
	g := l.ix.segs[at.seg]
	if err := os.Remove(sidecarPath(g.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove segment index: %w", err)
	}
	g.sidecar = 0
	data := make([]byte, headerSize+int(r.length))
	if _, err := g.f.ReadAt(data, int64(at.pos)); err != nil {
		return fmt.Errorf("void a record of segment %s: %w", g.path, err)
	}
	r.crc = checksum(data[headerSize:])
	r.encodeHeader(data, &g.salt, at.pos)
	if _, err := g.f.WriteAt(data[:headerSize], int64(at.pos)); err != nil {
		return fmt.Errorf("void a record of segment %s: %w", g.path, err)
	}
	return g.f.Datasync()
}
