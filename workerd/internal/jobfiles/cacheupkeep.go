package jobfiles

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/owndir"
)

// discardSurplus removes the copies that are too old, too many, or over the limit.
func (s *cacheStore) discardSurplus() {
	better := map[cacheKey]int{}
	s.discardCopies(s.removeIdle(func(c *cacheCopy) bool {
		rank, age := better[c.Key], time.Since(c.Used)
		better[c.Key]++
		return c.hasExpired() || rank >= maxCopies || age > cacheTimeout || rank > 0 && age > spareTimeout
	})...)
	if s.limit == 0 {
		return
	}
	s.mu.Lock()
	byUse := slices.SortedFunc(slices.Values(s.idle), func(a, b *cacheCopy) int { return b.Used.Compare(a.Used) })
	s.mu.Unlock()
	room := s.limit
	for _, c := range byUse {
		if c.countBytes() <= room {
			room -= c.countBytes()
		} else if len(s.removeIdle(func(other *cacheCopy) bool { return other == c })) > 0 {
			s.addNote(c.Key, "this worker has removed its copy to stay within its --cache-limit of %v", bytesize.Size(s.limit))
			s.discardCopies(c)
		}
	}
}

// prune removes the copies that were last used before a time, oldest first, until enough is free.
func (s *cacheStore) prune(ctx context.Context, before time.Time, enough func() bool) (err error) {
	s.mu.Lock()
	old := slices.DeleteFunc(slices.Clone(s.idle), func(c *cacheCopy) bool { return !c.Used.Before(before) })
	s.mu.Unlock()
	slices.SortFunc(old, func(a, b *cacheCopy) int { return a.Used.Compare(b.Used) })
	for _, c := range old {
		if ctx.Err() != nil || enough() {
			break
		}
		if len(s.removeIdle(func(other *cacheCopy) bool { return other == c })) > 0 {
			s.addNote(c.Key, "this worker has removed its copy for lack of disk space")
			s.forgetCopy(c)
			err = errors.Join(err, owndir.RemoveAll(c.dir))
		}
	}
	return err
}

// maintain removes old copies and syncs the others, until ctx ends.
func (s *cacheStore) maintain(ctx context.Context) {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
			s.measureKept(ctx)
			s.discardSurplus()
		}
		if err := s.syncCopies(); err != nil {
			s.log.Warn("could not sync the caches of jobs: they are dropped if the machine restarts", "error", err)
		}
	}
}

// syncCopies makes the idle copies survive a restart of the machine.
func (s *cacheStore) syncCopies() error {
	unsynced := s.listUnsynced()
	if len(unsynced) == 0 {
		return nil
	}
	if err := s.syncFiles(slices.Collect(maps.Keys(unsynced))); err != nil {
		return err
	}
	return s.markSynced(unsynced)
}

// listUnsynced returns the idle copies whose files may not be on disk, each with its generation.
func (s *cacheStore) listUnsynced() map[*cacheCopy]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	unsynced := map[*cacheCopy]uint64{}
	for _, c := range s.idle {
		if c.Unsynced != "" {
			unsynced[c] = c.generation
		}
	}
	return unsynced
}

// markSynced records that the copies from listUnsynced are on disk, except those that a job has used since.
func (s *cacheStore) markSynced(synced map[*cacheCopy]uint64) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.idle {
		if generation, ok := synced[c]; ok && generation == c.generation {
			c.Unsynced = ""
			err = errors.Join(err, c.writeRecord())
		}
	}
	return err
}
