package caches

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/weirbuild/weir/workerd/internal/copies"
	"github.com/weirbuild/weir/workerd/internal/filetimes"
)

// A branch's job starts from the candidate whose recorded sources differ least from its own, and on a tie
// from the branch's newest. The candidates are the shared cache that the job would read on main, and the
// branch's copies that began under that cache's name. See docs/design/caches.md.

// candidate is a version on this worker from which one of a branch's caches can start.
type candidate struct {
	cache   *openCache
	idle    *copies.Copy // the branch's copy; nil for the shared cache
	keptBy  uint64       // the lease of the job that has left the branch's copy; 0 for the shared cache
	changes int          // how many of the job's sources its record lacks
}

func compareCloseness(a, b candidate) int {
	return cmp.Or(cmp.Compare(a.changes, b.changes), cmp.Compare(b.keptBy, a.keptBy))
}

// chooseClosest sets branchCopy for the caches that start from a copy of the branch. Caches that were built
// together stay together: the origin of the closest candidate supplies all the caches that it has.
func (c *Caches) chooseClosest(ctx context.Context, caches []*openCache) {
	var candidates []candidate
	for _, o := range caches {
		c.lookUpOffers(ctx, o)
		o.sharedName = c.findSharedName(o)
		// As on main, a cache with a more specific name goes before a newer one.
		slices.SortStableFunc(o.offers, func(x, y offer) int { return cmp.Compare(o.rankName(x.key.Name), o.rankName(y.key.Name)) })
		own := c.listBranchCandidates(o)
		if len(own) > 0 {
			candidates = slices.Concat(candidates, own, c.listSharedCandidate(o))
		}
	}
	for len(candidates) > 0 {
		origin := slices.MinFunc(candidates, compareCloseness).keptBy
		isChosen := map[*openCache]bool{}
		for _, x := range candidates {
			if x.keptBy == origin {
				x.cache.branchCopy = x.idle
				isChosen[x.cache] = true
			}
		}
		candidates = slices.DeleteFunc(candidates, func(x candidate) bool { return isChosen[x.cache] })
	}
}

// findSharedName returns the name of the shared cache that the job would read on main, or would create there.
func (c *Caches) findSharedName(o *openCache) string {
	for _, name := range o.names {
		isOffered := slices.ContainsFunc(o.offers, func(from offer) bool { return from.key.Name == name })
		if isOffered || c.attempt.manager.store.HasCache(c.attempt.ownKey(name).ID()) {
			return name
		}
	}
	return o.usualName()
}

// listBranchCandidates returns the branch's copies that a cache may start from. A copy of unknown origin
// is only for its own command.
func (c *Caches) listBranchCandidates(o *openCache) (candidates []candidate) {
	a := c.attempt
	isCandidate := func(idle *copies.Copy) bool {
		name := idle.Key.Name
		isRelated := idle.Origin == o.sharedName || (idle.Origin == "" && name == o.names[0])
		return isRelated && idle.Key == a.branchKey(name) && idle.UID == c.uid() && !a.isReadCleared(name, idle.State)
	}
	for _, idle := range a.manager.store.ListBranchCopies(isCandidate) {
		candidates = append(candidates, candidate{cache: o, idle: idle, keptBy: idle.UsedBy, changes: c.countChangesSince(idle)})
	}
	return candidates
}

// listSharedCandidate returns the shared cache, if there is one. Nothing is downloaded just to compare, so
// this worker's copy stands for it. Without one, all sources count as changed.
func (c *Caches) listSharedCandidate(o *openCache) []candidate {
	if len(o.offers) == 0 {
		return nil
	}
	for _, from := range o.offers {
		if from.idle != nil && from.key.Name == o.sharedName {
			return []candidate{{cache: o, changes: c.countChangesSince(from.idle)}}
		}
	}
	return []candidate{{cache: o, changes: c.place.Sources.CountChanges(nil)}}
}

func (c *Caches) countChangesSince(idle *copies.Copy) int {
	record, _ := os.ReadFile(idle.SourcesFile()) // without the record, all sources count as changed
	return c.place.Sources.CountChanges(filetimes.Record(record))
}

// findClosestBranchCopy returns the best of the branch's copies for one cache, or nil.
func (c *Caches) findClosestBranchCopy(o *openCache) *copies.Copy {
	candidates := c.listBranchCandidates(o)
	if len(candidates) == 0 {
		return nil
	}
	return slices.MinFunc(candidates, compareCloseness).idle
}
