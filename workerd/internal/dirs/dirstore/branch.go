package dirstore

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weirbuild/weir/internal/bytesize"
)

// Limits on the idle copies of all branches together.
const (
	branchTimeout   = 3 * 24 * time.Hour
	maxBranchBytes  = 20 << 30
	maxBranchCopies = 1000
)

// BranchMinFree is the free space below which a worker keeps no copy of a branch. It is well above
// the 2 GiB below which a node on the same disk refuses files.
const BranchMinFree = 4 << 30

// branchMark separates a scope from a branch. The branch is part of Key.Scope, because an older release
// would ignore a field of its own, and give the copy to any job.
const branchMark = "\nbranch "

// OnBranch returns the key of a branch's own copy of the cache.
func (k Key) OnBranch(branch string) Key {
	k.Scope += branchMark + branch
	return k
}

// WithoutBranch undoes OnBranch.
func (k Key) WithoutBranch() Key {
	k.Scope, _, _ = strings.Cut(k.Scope, branchMark)
	return k
}

func (k Key) isOnBranch() bool { return strings.Contains(k.Scope, branchMark) }

// describeCopy names a copy in a note about what the worker has done with it.
func (k Key) describeCopy() string {
	if k.isOnBranch() {
		return "this branch's copy"
	}
	return "its copy"
}

// compareWorth orders copies from the first to be removed to the last: those of branches, and then
// the others, each from the least recently used.
func compareWorth(a, b *Copy) int {
	switch {
	case a.Key.isOnBranch() == b.Key.isOnBranch():
		return a.Used.Compare(b.Used)
	case a.Key.isOnBranch():
		return -1
	}
	return 1
}

// discardSurplusOfBranches removes the copies of branches that are beyond their limits.
func (s *Store) discardSurplusOfBranches() {
	s.DiscardCopies(s.RemoveIdle(func(c *Copy) bool { return c.Key.isOnBranch() && time.Since(c.Used) > branchTimeout })...)
	count := 0
	room := int64(maxBranchBytes)
	for _, c := range s.listBestFirst() {
		switch {
		case !c.Key.isOnBranch():
		case count < maxBranchCopies && c.CountBytes() <= room:
			count++
			room -= c.CountBytes()
		default:
			s.DiscardCopies(s.RemoveIdle(func(other *Copy) bool { return other == c })...)
		}
	}
}

// PruneBranches removes the copies of branches, oldest first, until enough returns true. It reports whether
// it has removed any.
func (s *Store) PruneBranches(enough func() bool) bool {
	return s.pruneBranchesThat(func(*Copy) bool { return true }, enough)
}

// PruneUnreadBranches is like PruneBranches, but spares the copies that jobs are cloning.
func (s *Store) PruneUnreadBranches(enough func() bool) bool {
	return s.pruneBranchesThat(func(c *Copy) bool { return c.readerCount.Load() == 0 }, enough)
}

func (s *Store) pruneBranchesThat(match func(*Copy) bool, enough func() bool) bool {
	hasRemoved, err := s.pruneMatching(func(c *Copy) bool { return c.Key.isOnBranch() && match(c) }, enough)
	if err != nil {
		s.log.Warn("could not remove a branch's cache; the next start tries again", "error", err)
	}
	return hasRemoved
}

// CheckBranchLimits returns an error if a branch's copy is too large to be kept, even alone.
func (s *Store) CheckBranchLimits(c *Copy) error {
	limit := min(cmp.Or(s.limit, maxBranchBytes), maxBranchBytes)
	if c.CountBytes() > limit {
		return fmt.Errorf("this worker keeps at most %v for all branches", bytesize.Size(limit))
	}
	return nil
}

// ListBranchCopies returns the idle copies of branches that match, those of the latest jobs first. Jobs only
// clone such copies, so their records do not change, apart from Used and Unsynced.
func (s *Store) ListBranchCopies(matches func(*Copy) bool) []*Copy {
	s.mu.Lock()
	defer s.mu.Unlock()
	found := slices.DeleteFunc(slices.Clone(s.idle), func(c *Copy) bool { return !c.Key.isOnBranch() || !matches(c) })
	slices.SortFunc(found, func(a, b *Copy) int { return cmp.Compare(b.UsedBy, a.UsedBy) })
	return found
}

// RenewCopy postpones the expiry of an idle copy that a job clones.
func (s *Store) RenewCopy(c *Copy) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains(s.idle, c) {
		c.Used = time.Now()
		_ = c.writeRecord() // otherwise the copy expires earlier after a restart
	}
}
