package disk

import (
	"errors"
	"fmt"
	"time"
)

// minRepairInterval is the shortest time between two attempts to repair the store after a failed
// sync.
const minRepairInterval = time.Second

var errRolledBack = errors.New("an earlier sync failed: unsynced data was discarded, append it again")

// repairIfFailed repairs the store if a flush has failed.
func (s *Store) repairIfFailed() error {
	if !s.writer.failed.Load() {
		return nil
	}
	s.writer.mu.Lock()
	err := s.writer.checkUsable()
	s.writer.mu.Unlock()
	if err == nil {
		return nil
	}
	return s.repairAfterFailedSync(err)
}

// repairAfterFailedSync truncates the segments to their durable size and reloads the index. It returns
// cause if the last attempt was too recent.
func (s *Store) repairAfterFailedSync(cause error) error {
	for i := range s.shards {
		s.shards[i].mu.Lock()
		defer s.shards[i].mu.Unlock()
	}
	w := s.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.broken == nil {
		return w.checkUsable() // another goroutine has repaired the store
	}
	if time.Since(w.lastRepair) < minRepairInterval {
		return cause
	}
	w.lastRepair = time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.reloadDurable(); err != nil {
		return fmt.Errorf("%w (after: %w)", err, w.broken)
	}
	s.opts.Logger.Warn("log store rolled back to its durable data", "after", w.broken)
	w.broken = nil
	w.dirty = nil
	w.newDir = false
	w.failed.Store(false)
	for i := range s.shards {
		s.shards[i].digests = nil
	}
	s.watchers.wakeAll()
	return nil
}

// reloadDurable cuts off the unsynced part of each segment, and rebuilds the index from the files.
// The caller holds all locks.
func (s *Store) reloadDurable() error {
	for _, g := range s.ix.segs {
		if g.durable >= g.size {
			continue
		}
		if g.durable < preambleSize {
			if err := g.removeFiles(); err != nil {
				return err
			}
			delete(s.ix.segs, g.id)
			g.closeWhenUnused()
			continue
		}
		if err := errors.Join(g.f.Truncate(g.durable), g.f.Datasync()); err != nil {
			return diskError("truncate segment "+g.path, err)
		}
		g.size = g.durable
		g.listing = nil // the listing includes records that were cut off
	}
	ix, active, err := loadIndex(s.opts.open, s.opts.Dir, s.opts.Logger)
	if err != nil {
		return err
	}
	s.ix.closeSegments()
	s.ix = ix
	s.writer.active = active
	return nil
}
