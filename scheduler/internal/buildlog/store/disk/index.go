package disk

import (
	"cmp"
	"slices"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// piece is the index entry of a record that holds bytes of a log.
type piece struct {
	off    int64
	at     place
	size   uint32
	packed uint32 // size on disk if it is packed, otherwise 0
}

// toRecord returns the piece's header, without its checksum.
func (p piece) toRecord(kind kind, k store.Key, gen uint64) record {
	r := record{kind: kind, key: k, gen: gen, off: p.off, length: p.size}
	if p.packed > 0 {
		r.plain = p.size
		r.length = p.packed
	}
	return r
}

func pieceOf(r record, at place) piece {
	p := piece{off: r.off, at: at, size: r.logBytes()}
	if r.plain > 0 {
		p.packed = r.length
	}
	return p
}

// storedSize returns the piece's size on disk, with its header.
func (p piece) storedSize() int64 { return p.toRecord(kindData, store.Key{}, 0).size() }

func (p piece) end() int64 { return p.off + int64(p.size) }

// entry is the index entry of a stored log. There may be millions of logs, and most are small,
// complete and have one piece, so the first piece is stored inline.
type entry struct {
	gen        uint64 // tells the log from a removed log with the same key
	size       int64
	completion place    // place of the kindComplete record; zero: incomplete
	more       *[]piece // the pieces after the first, by offset; nil: none
	first      place    // place of the piece at offset 0
	length     uint32   // piece.size of the first piece
	packed     uint32   // piece.packed of the first piece
	damaged    bool
}

func (e *entry) isComplete() bool { return e.completion != place{} }

// findPiece returns the piece that holds the byte at off, or false if it is lost.
func (e *entry) findPiece(off int64) (piece, bool) {
	p := e.firstPiece()
	if off >= p.end() && e.more != nil {
		i, exact := slices.BinarySearchFunc(*e.more, off, func(p piece, off int64) int { return cmp.Compare(p.off, off) })
		if !exact {
			i--
		}
		if i >= 0 {
			p = (*e.more)[i]
		}
	}
	return p, p.off <= off && off < p.end()
}

// firstPiece returns the piece at offset 0.
func (e *entry) firstPiece() piece { return piece{0, e.first, e.length, e.packed} }

func (e *entry) addPiece(p piece) {
	switch {
	case p.off == 0:
		e.first = p.at
		e.length = p.size
		e.packed = p.packed
	case e.more == nil:
		e.more = &[]piece{p}
	default:
		*e.more = append(*e.more, p)
	}
}

func (e *entry) allPieces(yield func(piece) bool) {
	if e.length > 0 && !yield(e.firstPiece()) {
		return
	}
	if e.more == nil {
		return
	}
	for _, p := range *e.more {
		if !yield(p) {
			return
		}
	}
}

// movePiece changes the place of a record, unless the record is no longer at from.
func (e *entry) movePiece(off int64, from, to place) bool {
	if off == 0 && e.first == from {
		e.first = to
		return true
	}
	if e.more == nil {
		return false
	}
	i, ok := slices.BinarySearchFunc(*e.more, off, func(p piece, off int64) int { return cmp.Compare(p.off, off) })
	if !ok || (*e.more)[i].at != from {
		return false
	}
	(*e.more)[i].at = to
	return true
}

// expiry remembers a log that was removed to stay within the budget.
type expiry struct {
	gen    uint64
	at     place
	lo, hi segmentID // the segments that may hold records of the log
}

// index describes the contents of all segments. Store.mu guards it.
type index struct {
	logs       map[store.Key]*entry
	expired    map[store.Key]expiry
	segs       map[segmentID]*segment
	stale      map[segmentID]struct{} // segments that may hold duplicate records unknown to the index
	incomplete int                    // number of logs that are not complete
	closed     bool                   // the store was closed
	nextGen    uint64
	nextSeg    segmentID

	// durableSizes holds each changed log's size before its unsynced changes. [0] covers the
	// changes in the running sync, and [1] the changes for the next sync.
	durableSizes  [2]map[store.Key]int64
	reusableSizes map[store.Key]int64 // an empty map for reuse in durableSizes
}

func newIndex() *index {
	return &index{
		logs:         map[store.Key]*entry{},
		expired:      map[store.Key]expiry{},
		segs:         map[segmentID]*segment{},
		stale:        map[segmentID]struct{}{},
		nextGen:      1,
		nextSeg:      1,
		durableSizes: [2]map[store.Key]int64{{}, {}},
	}
}

// maxReusableEntries is the size of the largest durableSizes map that is kept for reuse.
const maxReusableEntries = 1 << 12

// beginSync records that a sync has begun. Later changes belong to the next sync.
func (ix *index) beginSync() {
	ix.durableSizes[0] = ix.durableSizes[1]
	ix.durableSizes[1] = ix.reusableSizes
	ix.reusableSizes = nil
	if ix.durableSizes[1] == nil {
		ix.durableSizes[1] = map[store.Key]int64{}
	}
}

// endSync records that the changes covered by the running sync are durable.
func (ix *index) endSync() {
	if m := ix.durableSizes[0]; len(m) <= maxReusableEntries {
		clear(m)
		ix.reusableSizes = m
	}
	ix.durableSizes[0] = nil
}

// markDirty records that a log is changing, and its size before the change.
func (ix *index) markDirty(k store.Key, size int64) {
	if _, ok := ix.durableSizes[1][k]; !ok {
		ix.durableSizes[1][k] = size
	}
}

// durableSize returns how many bytes of a log of this size are certainly on disk.
func (ix *index) durableSize(k store.Key, size int64) int64 {
	for _, f := range ix.durableSizes {
		if floor, ok := f[k]; ok {
			return floor
		}
	}
	return size
}

// adjustLiveBytes counts a record as live, or as dead if size is negative.
func (ix *index) adjustLiveBytes(at place, size int64) {
	if g := ix.segs[at.seg]; g != nil {
		g.live += size
	}
}

func (ix *index) completionSize() int64 { return headerSize + int64(len(store.Digest{})) }

// removeLog removes a log and returns the range of segments that hold its records.
func (ix *index) removeLog(k store.Key, e *entry) (lo, hi segmentID) {
	span := func(at place, size int64) {
		ix.adjustLiveBytes(at, -size)
		lo, hi = widenRange(lo, hi, at.seg)
	}
	for p := range e.allPieces {
		span(p.at, p.storedSize())
	}
	if e.isComplete() {
		span(e.completion, ix.completionSize())
	} else {
		ix.incomplete--
	}
	delete(ix.logs, k)
	delete(ix.durableSizes[0], k)
	delete(ix.durableSizes[1], k)
	return lo, hi
}

func (ix *index) logInfo(k store.Key) (store.Info, bool) {
	if e, ok := ix.logs[k]; ok {
		return store.Info{Size: e.size, Durable: ix.durableSize(k, e.size), Complete: e.isComplete(), Damaged: e.damaged}, true
	}
	if _, ok := ix.expired[k]; ok {
		return store.Info{Expired: true}, true
	}
	return store.Info{}, false
}

// appendPosition returns a log's end and whether the log is complete. It returns an error for an
// expired or damaged log.
func (ix *index) appendPosition(k store.Key) (end int64, complete bool, err error) {
	info, _ := ix.logInfo(k)
	switch {
	case info.Expired:
		return 0, false, store.ErrExpired
	case info.Damaged:
		return info.Size, info.Complete, store.ErrDamaged
	}
	return info.Size, info.Complete, nil
}

// generationFor returns a log's generation number, and allocates a number for a new log.
func (ix *index) generationFor(k store.Key) uint64 {
	if e := ix.logs[k]; e != nil {
		return e.gen
	}
	ix.nextGen++
	return ix.nextGen - 1
}
