package git

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/internal/text/lazyregexp"
)

// removingSuffix marks a clone that is being removed, so that its remains are not mistaken for a clone
// after a crash.
const removingSuffix = ".gone"

// Maintain prunes clones above the limit, which may have been in use at the last fetch. Call it about
// once an hour.
func (s *Source) Maintain(ctx context.Context) error {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	s.sizes = nil
	return errors.Join(s.pruneToLimit(ctx), s.history.Trim())
}

// pruneAfterFetch prunes clones above the limit, if some have grown. It measures only those. The job has what
// it needs, so a failure must not fail it.
func (s *Source) pruneAfterFetch(ctx context.Context, grown []string) {
	if len(grown) == 0 {
		return
	}
	s.pruning.Lock()
	defer s.pruning.Unlock()
	for _, bare := range grown {
		delete(s.sizes, bare)
	}
	if err := s.pruneToLimit(ctx); err != nil && ctx.Err() == nil {
		s.log.Warn("could not prune git clones", "error", err)
	}
}

// pruneToLimit removes the least recently used clones until the others fit the limit. It keeps clones
// in use, and the last one used: otherwise, a repository above the limit would be fetched for
// each of its jobs. The caller holds the pruning lock.
func (s *Source) pruneToLimit(ctx context.Context) error {
	clones, total, err := s.measureClones(ctx)
	if err != nil {
		return err
	}
	begun := time.Now()
	gone := 0
	for _, c := range clones[:max(0, len(clones)-1)] {
		if s.limit == 0 || total <= s.limit {
			break
		}
		removed, err := s.pruneClone(ctx, c)
		if err != nil {
			return err
		}
		if removed {
			total -= c.bytes
			gone++
		}
	}
	if gone > 0 {
		s.metrics.pruning.Observe(time.Since(begun).Seconds())
	}
	s.metrics.bytes.Set(float64(total))
	if s.limit > 0 && total > s.limit {
		s.log.Warn("the git clones in use exceed the clone cache's limit: raise --git-cache-limit", "bytes", total, "limit", s.limit)
	}
	return nil
}

// PruneUntil removes clones that were unused for some time, the least recently used first,
// until enough returns true. It keeps clones in use.
func (s *Source) PruneUntil(ctx context.Context, unused time.Duration, enough func() bool) error {
	s.pruning.Lock()
	defer s.pruning.Unlock()
	clones, total, err := s.measureClones(ctx)
	if err != nil {
		return err
	}
	before := time.Now().Add(-unused)
	for _, c := range clones {
		if enough() || c.used.After(before) {
			break
		}
		removed, err := s.pruneClone(ctx, c)
		if err != nil {
			return err
		}
		if removed {
			total -= c.bytes
		}
	}
	s.metrics.bytes.Set(float64(total))
	return nil
}

// pruneClone removes a clone and logs it, unless the clone is in use.
func (s *Source) pruneClone(ctx context.Context, c cloneUsage) (removed bool, err error) {
	removed, err = s.removeIfUnused(ctx, c.bare)
	if removed {
		s.metrics.pruned.Inc()
		s.log.Info("pruned a git clone", "clone", filepath.Base(c.bare), "bytes", c.bytes, "last_used", c.used.UTC())
	}
	return removed, err
}

// cloneUsage is a clone's size and time of last use.
type cloneUsage struct {
	bare  string
	bytes int64
	used  time.Time
}

// measureClones returns the clones, the least recently used first, and their total size. It measures only
// those that s.sizes lacks.
func (s *Source) measureClones(ctx context.Context) (clones []cloneUsage, total int64, err error) {
	dirs, err := s.listClones("")
	if err != nil {
		return nil, 0, err
	}
	sizes := map[string]int64{}
	for _, bare := range dirs {
		bytes, isKnown := s.sizes[bare]
		if !isKnown {
			if bytes, err = diskUsage(ctx, bare); err != nil {
				return nil, 0, fmt.Errorf("measure clone: %w", err)
			}
		}
		sizes[bare] = bytes
		c := cloneUsage{bare: bare, bytes: bytes}
		if info, err := os.Stat(lockFileOf(bare)); err == nil { // without a lock file, nobody has used it
			c.used = info.ModTime()
		}
		clones = append(clones, c)
		total += bytes
	}
	s.sizes = sizes
	slices.SortFunc(clones, func(a, b cloneUsage) int {
		return cmp.Or(a.used.Compare(b.used), cmp.Compare(a.bare, b.bare))
	})
	return clones, total, nil
}

// diskUsage returns the disk space of all files below dir. Git may change them meanwhile.
func diskUsage(ctx context.Context, dir string) (bytes int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		var info fs.FileInfo
		if err == nil {
			info, err = d.Info()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return nil
		case err != nil:
			return err
		}
		bytes += osfile.SpaceOf(info)
		return context.Cause(ctx)
	})
	return bytes, err
}

// removeIfUnused removes a clone that nobody uses, with its lock file.
func (s *Source) removeIfUnused(ctx context.Context, bare string) (removed bool, err error) {
	unlock, err := osfile.Try(ctx, lockFileOf(bare))
	if errors.Is(err, osfile.ErrBusy) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unlock()
	s.forgetClone(bare)
	err = os.Rename(bare, bare+removingSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err == nil {
		err = os.RemoveAll(bare + removingSuffix)
	}
	if err == nil {
		err = os.Remove(lockFileOf(bare))
	}
	if err != nil {
		return false, fmt.Errorf("prune clone: %w", err)
	}
	return true, nil
}

// removeIncompleteClones removes clones that an earlier process left incomplete.
func (s *Source) removeIncompleteClones() error {
	for _, suffix := range []string{partialSuffix, removingSuffix} {
		left, err := s.listClones(suffix)
		if err != nil {
			return err
		}
		for _, dir := range left {
			if err := os.RemoveAll(dir); err != nil {
				return fmt.Errorf("remove incomplete clone: %w", err)
			}
		}
	}
	return nil
}

// cloneName matches the names that cloneOf and withoutHistory give.
var cloneName = lazyregexp.New(`^[A-Za-z0-9_.-]{0,40}-[0-9a-f]{24}(-shallow)?\.git$`)

// listClones returns the directories whose name is a clone's name followed by suffix. The worker
// removes only these: any other repository in the directory belongs to someone else.
func (s *Source) listClones(suffix string) (dirs []string, err error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, fmt.Errorf("list clones: %w", err)
	}
	for _, entry := range entries {
		if name, ok := strings.CutSuffix(entry.Name(), suffix); ok && cloneName.MatchString(name) {
			dirs = append(dirs, filepath.Join(s.dir, entry.Name()))
		}
	}
	return dirs, nil
}

func lockFileOf(bare string) string { return strings.TrimSuffix(bare, ".git") + ".lock" }
