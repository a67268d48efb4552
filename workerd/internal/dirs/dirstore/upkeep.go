package dirstore

import (
	"context"
	"errors"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
	"github.com/weirbuild/weir/internal/owndir"
	"github.com/weirbuild/weir/internal/tree"
)

// DiscardSurplus removes the copies that are too old, too many, or over the limit.
func (s *Store) DiscardSurplus() {
	better := map[Key]int{}
	s.DiscardCopies(s.RemoveIdle(func(c *Copy) bool {
		rank := better[c.Key]
		age := time.Since(c.Used)
		better[c.Key]++
		isTooOld := age > Timeout || (rank > 0 && age > extraCopyTimeout)
		return c.HasExpired() || rank >= maxCopies || isTooOld
	})...)
	s.discardSurplusOfBranches()
	if s.limit == 0 {
		return
	}
	room := s.limit
	for _, c := range s.listBestFirst() {
		if c.CountBytes() <= room {
			room -= c.CountBytes()
		} else if len(s.RemoveIdle(func(other *Copy) bool { return other == c })) > 0 {
			s.AddNote(c.Key, "this worker has removed %s to stay within its --cache-limit of %v", c.Key.describeCopy(), bytesize.Size(s.limit))
			s.DiscardCopies(c)
		}
	}
}

func (s *Store) listBestFirst() []*Copy {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(slices.Values(s.idle), func(a, b *Copy) int { return compareWorth(b, a) })
}

// Prune removes the copies that were last used before the given time, oldest first, until enough
// returns true.
func (s *Store) Prune(ctx context.Context, before time.Time, enough func() bool) error {
	_, err := s.pruneMatching(func(c *Copy) bool { return c.Used.Before(before) }, func() bool { return ctx.Err() != nil || enough() })
	return err
}

// pruneMatching deletes idle copies that match, the least valuable first, until enough returns true.
func (s *Store) pruneMatching(matches func(*Copy) bool, enough func() bool) (hasRemoved bool, err error) {
	s.mu.Lock()
	old := slices.DeleteFunc(slices.Clone(s.idle), func(c *Copy) bool { return !matches(c) })
	slices.SortFunc(old, compareWorth)
	s.mu.Unlock()
	for _, c := range old {
		if enough() {
			break
		}
		if len(s.RemoveIdle(func(other *Copy) bool { return other == c })) > 0 {
			s.AddNote(c.Key, "this worker has removed %s for lack of disk space", c.Key.describeCopy())
			s.forgetCopy(c)
			c.reading.Wait() // an open file keeps its space, and the caller measures what was freed
			err = errors.Join(err, owndir.RemoveAll(c.Dir))
			hasRemoved = true
		}
	}
	return hasRemoved, err
}

const maxPendingDiscards = 64

// DiscardLater lets Maintain remove the idle copies that match. It never blocks. If Maintain is far behind,
// it does nothing, so use it only to free space early.
func (s *Store) DiscardLater(matches func(*Copy) bool) {
	select {
	case s.discards <- matches:
	default:
	}
}

// Maintain removes old copies and syncs the others, until ctx ends.
func (s *Store) Maintain(ctx context.Context) {
	tick := time.NewTicker(maintenanceInterval)
	defer tick.Stop()
	for isStopping := false; !isStopping; {
		select {
		case <-ctx.Done():
			isStopping = true
		case matches := <-s.discards:
			s.DiscardCopies(s.RemoveIdle(matches)...)
			continue
		case <-tick.C:
			s.measureKept(ctx)
			s.DiscardSurplus()
		}
		if err := s.syncCopies(); err != nil {
			s.log.Warn("could not sync the caches of jobs: they are dropped if the machine restarts", "error", err)
		}
	}
}

// syncCopies makes the idle copies survive a restart of the machine.
func (s *Store) syncCopies() error {
	unsynced := s.listUnsynced()
	if len(unsynced) == 0 || s.hasSyncFailed {
		return nil
	}
	if err := s.syncFiles(slices.Collect(maps.Keys(unsynced))); err != nil {
		// Never trust a sync again. The system reports lost writes only once, so the next sync
		// would succeed although they are still lost. They may also belong to a copy that is now in
		// use.
		s.hasSyncFailed = true
		return err
	}
	return s.markSynced(unsynced)
}

// listUnsynced returns the idle copies whose files may not be on disk, each with its generation.
func (s *Store) listUnsynced() map[*Copy]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	unsynced := map[*Copy]uint64{}
	for _, c := range s.idle {
		if c.Unsynced != "" {
			unsynced[c] = c.generation
		}
	}
	return unsynced
}

// markSynced records that the copies from listUnsynced are on disk, except those that a job has used since.
func (s *Store) markSynced(synced map[*Copy]uint64) (err error) {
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

// measureKept measures the kept directories of failed jobs in the background, so that no job has to
// wait for it. Once measured, they count towards the size limit.
func (s *Store) measureKept(ctx context.Context) {
	for s.limit > 0 && ctx.Err() == nil {
		kept, _ := s.FindIdle(func(c *Copy) bool { return !c.Expires.IsZero() && c.Contents == nil })
		if kept == nil {
			return
		}
		size := &Contents{}
		err := s.ReadCopy(ctx, func(c *Copy) bool { return c == kept }, func(_ context.Context, dir string) error {
			var err error
			size.Bytes, err = MeasureBytes(dir)
			return err
		})
		if err != nil && !errors.Is(err, ErrTaken) && ctx.Err() == nil {
			s.log.Warn("could not measure the directory of a failed job; it does not count towards --cache-limit", "dir", kept.Dir, "error", err)
		}
		s.mu.Lock()
		if slices.Contains(s.idle, kept) {
			kept.Contents = size
		}
		s.mu.Unlock()
	}
}

// MeasureBytes returns the size of the regular files in a directory. A file with several names counts once.
func MeasureBytes(dir string) (bytes int64, err error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	defer root.Close()
	isCounted := map[uint64]bool{}
	err = tree.Walk(root, func(_ tree.Dir, _ string, s tree.Stat) error {
		if !s.Mode.IsRegular() || isCounted[s.Inode] {
			return nil
		}
		bytes += s.Size
		if s.Links > 1 {
			isCounted[s.Inode] = true
		}
		return nil
	})
	return bytes, err
}
