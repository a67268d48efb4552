package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weirbuild/weir/scheduler/internal/buildlog/store"
)

// Dropping a log frees no space at once, because logs share segment files. A record is live while the index
// points to it, and dead afterwards. Compaction copies a segment's live records to the active segment, syncs
// them, and only then updates the index and deletes the old segment.
//
// A tombstone is the record of a drop. It must be kept, and copied too, while another segment may hold records
// of the dropped log. Otherwise that log would come back when the store is next opened.

// movedRecord is a record that compaction has copied to the active segment.
type movedRecord struct {
	record
	from, to place
}

// reclaimSpace removes segments that nothing needs. It copies the live records out of segments that
// are mostly dead, or a tenth dead while the budget is exceeded.
func (s *Store) reclaimSpace(ctx context.Context) error {
	if err := s.Sync(ctx); err != nil { // the drops must be durable before their records are removed
		return err
	}
	if err := s.removeEmptySegments(); err != nil {
		return err
	}
	for _, g := range s.compactionCandidates() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if g.gone.Load() {
			continue
		}
		if err := s.compactSegment(ctx, g); err != nil {
			return fmt.Errorf("compact segment %s: %w", g.path, err)
		}
		if err := s.removeEmptySegments(); err != nil {
			return err
		}
	}
	return nil
}

// compactionCandidates returns the closed segments that are worth copying, those with the most dead bytes
// first.
func (s *Store) compactionCandidates() []*segment {
	u := s.Usage()
	segs := s.closedSegments()
	s.mu.RLock()
	defer s.mu.RUnlock()
	dead := func(g *segment) int64 { return g.size - g.live - int64(len(g.tombstones))*headerSize }
	slices.SortStableFunc(segs, func(a, b *segment) int { return cmp.Compare(dead(b), dead(a)) })
	excess := u.DiskBytes - u.BudgetBytes
	// A segment is worth copying if half of it is dead. A tenth is enough while the segments chosen so far do not
	// free the excess over the budget.
	return slices.DeleteFunc(segs, func(g *segment) bool {
		worth := dead(g) >= g.size/2 || (excess > 0 && dead(g) >= g.size/10)
		if worth {
			excess -= dead(g)
		}
		return !worth
	})
}

// removeEmptySegments deletes segments without live records. It repeats, because each deletion may
// make tombstones in other segments unnecessary.
func (s *Store) removeEmptySegments() error {
	for again := true; again; {
		again = false
		for _, g := range s.closedSegments() {
			if !s.canRemoveSegment(g) {
				continue
			}
			if err := g.removeFiles(); err != nil {
				return err
			}
			s.discardSegment(g)
			again = true
		}
	}
	return nil
}

// canRemoveSegment reports whether a closed, durable segment can be deleted. It also prunes the
// segment's tombstones.
func (s *Store) canRemoveSegment(g *segment) bool {
	s.writer.mu.Lock()
	defer s.writer.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ix.segs[g.id] != g || g.live > 0 || g.durable < g.size {
		return false
	}
	s.ix.pruneTombstones(g)
	return len(g.tombstones) == 0
}

func (s *Store) discardSegment(g *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ix.segs[g.id] == g {
		delete(s.ix.segs, g.id)
		delete(s.ix.stale, g.id)
	}
	g.closeWhenUnused()
}

// compactSegment copies a segment's live records to the active segment. Once the copies are
// durable, it points the index at them, so that the old segment can be removed.
func (s *Store) compactSegment(ctx context.Context, g *segment) error {
	records, err := s.listRecords(g)
	if err != nil {
		return err
	}
	s.beginCopying(g)
	moves, err := s.copyRecords(ctx, g, records)
	tombs, e := s.copyTombstones(g)
	if err = errors.Join(err, e); err == nil {
		err = s.Sync(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copying = false
	if err != nil { // the index will not know these copies
		for _, m := range moves {
			s.ix.stale[m.to.seg] = struct{}{}
		}
		return err
	}
	for _, m := range moves {
		s.ix.applyMove(m)
	}
	s.ix.moveTombstones(g, tombs)
	return nil
}

// beginCopying prepares for drops during the copy. g's records will exist twice, and the index points to only one
// of each, but a drop's tombstone must cover both. A tombstone covers every segment in ix.stale, so g is added there.
// While s.copying is set, it also covers the segments up to its own, which have the copies.
func (s *Store) beginCopying(g *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.copying = true
	s.ix.stale[g.id] = struct{}{}
}

func (s *Store) listRecords(g *segment) ([]scannedRecord, error) {
	_, records, _, err := readSidecar(sidecarPath(g.path), g.size)
	if !errors.Is(err, errNoSidecar) {
		return records, err
	}
	res, err := scanSegment(g, g.size)
	return res.records, err
}

func (s *Store) copyRecords(ctx context.Context, g *segment, records []scannedRecord) ([]movedRecord, error) {
	var moves []movedRecord
	for _, r := range records {
		if ctx.Err() != nil {
			return moves, ctx.Err()
		}
		m, ok, err := s.copyForward(g, r)
		if err != nil {
			return moves, err
		}
		if ok {
			moves = append(moves, m)
			s.metrics.countCopied(m.size())
		}
	}
	return moves, nil
}

// copyForward copies a record to the active segment, if it is live. It holds the lock of the log's
// shard throughout, so that a drop comes entirely before or after the copy.
func (s *Store) copyForward(g *segment, r scannedRecord) (m movedRecord, ok bool, err error) {
	sh := s.shardFor(r.key)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	m = movedRecord{record: r.record, from: place{g.id, r.pos}}
	if !s.isLiveRecord(m) {
		return m, false, nil
	}
	data, err := s.readRecord(locatedRecord{r.record, g, r.pos})
	if errors.Is(err, store.ErrDamaged) {
		return m, false, nil // The log is now marked as damaged. The segment stays until the log is dropped.
	}
	if err != nil {
		return m, false, err
	}
	m.to, err = s.writer.writeFrames(frame{r.record, data})
	return m, err == nil, err
}

func (s *Store) isLiveRecord(m movedRecord) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.ix.isLiveRecord(m)
}

// copyTombstones copies the tombstones that are still needed to the active segment.
func (s *Store) copyTombstones(g *segment) ([]movedRecord, error) {
	var moves []movedRecord
	for _, t := range s.neededTombstones(g) {
		m := movedRecord{record: record{kind: kindDrop, key: t.key, gen: t.gen}, from: place{g.id, t.pos}}
		var err error
		if m.to, err = s.writer.writeFrames(frame{record: m.record}); err != nil {
			return moves, err
		}
		moves = append(moves, m)
	}
	return moves, nil
}

func (s *Store) neededTombstones(g *segment) []tombstone {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ix.pruneTombstones(g)
	return slices.Clone(g.tombstones)
}
