package caches

import (
	"cmp"
	"context"
	"os"
	"slices"

	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
)

// A branch's job starts from the branch's copy with exactly its sources. Without one, it takes the candidate
// whose recorded sources differ least from its own, among those that keep its command's work. The candidates
// are the shared cache that the job would read on main, and the branch's copies that began under that
// cache's name. See docs/design/caches.md.

// candidate is a version on this worker from which one of a branch's caches can start.
type candidate struct {
	cache     *openCache
	idle      *dirstore.Copy // the branch's copy; nil for the shared cache
	state     dirstore.State
	keptBy    uint64 // the lease of the job that has left the branch's copy; 0 for the shared cache
	changes   int    // how many of the job's sources its record lacks
	isExact   bool   // it is the branch's copy, and has exactly the job's sources
	losesWork bool   // a candidate of its origin lacks the work in the command's own copy
}

// rank is lower for a candidate that goes first, however close the others are.
func (cand candidate) rank() int {
	switch {
	case cand.isExact:
		return 0
	case !cand.losesWork:
		return 1
	}
	return 2
}

// findLastChange returns the lease at which the command that has left a branch's copy last changed the cache, or 0.
func (cand candidate) findLastChange() uint64 {
	if cand.idle == nil || len(cand.state.Runs) == 0 {
		return cand.keptBy
	}
	return cand.state.Runs[len(cand.state.Runs)-1].Changed
}

// compareCandidates puts the best first. On a tie, a job that has built goes before a later one that has only
// read beside it, whose copy lacks that build.
func compareCandidates(a, b candidate) int {
	return cmp.Or(
		cmp.Compare(a.rank(), b.rank()),
		cmp.Compare(a.changes, b.changes),
		cmp.Compare(b.findLastChange(), a.findLastChange()),
		cmp.Compare(b.keptBy, a.keptBy),
	)
}

// chooseClosest sets branchCopy for the caches that start from a copy of the branch. Caches that were built
// together stay together: the origin of the best candidate supplies all the caches that it has.
func (c *Caches) chooseClosest(ctx context.Context, caches []*openCache) {
	c.sourcesHash = c.place.Sources.Hash()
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
	markLostWork(candidates, c.attempt.hashCommand())
	for len(candidates) > 0 {
		origin := slices.MinFunc(candidates, compareCandidates).keptBy
		isChosen := map[*openCache]bool{}
		for _, x := range candidates {
			if x.keptBy == origin {
				x.cache.branchCopy = x.idle
				x.cache.isFirstOfPush = !x.isExact
				isChosen[x.cache] = true
			}
		}
		candidates = slices.DeleteFunc(candidates, func(x candidate) bool { return isChosen[x.cache] })
	}
}

// markLostWork sets losesWork for all candidates of an origin, if one of them lacks the work in the command's own copy.
func markLostWork(candidates []candidate, command string) {
	ownWork := map[*openCache]uint64{}
	for _, x := range candidates {
		if x.idle != nil && x.idle.Key.Name == x.cache.names[0] {
			run, _ := x.state.FindRun(command)
			ownWork[x.cache] = run.Changed
		}
	}
	losesWork := map[uint64]bool{}
	for _, x := range candidates {
		if !x.mayHoldWork(command, ownWork[x.cache]) {
			losesWork[x.keptBy] = true
		}
	}
	for i, x := range candidates {
		candidates[i].losesWork = losesWork[x.keptBy]
	}
}

// mayHoldWork reports whether a candidate can stand in for a copy that the command last changed at a lease.
// The shared cache never has a branch's work, so it is enough that the command has run there.
func (cand candidate) mayHoldWork(command string, lease uint64) bool {
	if lease == 0 || len(cand.state.Runs) == 0 {
		return true
	}
	run, hasRun := cand.state.FindRun(command)
	return hasRun && (cand.idle == nil || run.Changed >= lease)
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
	isCandidate := func(idle *dirstore.Copy) bool {
		name := idle.Key.Name
		isRelated := idle.Origin == o.sharedName || (idle.Origin == "" && name == o.names[0])
		isOfBranch := isRelated && idle.Key == a.branchKey(name)
		return isOfBranch && idle.UID == c.uid() && !a.isReadCleared(name, idle.State)
	}
	for _, idle := range a.manager.store.ListBranchCopies(isCandidate) {
		changes := c.countChangesSince(idle)
		isExact := changes == 0 || idle.SourcesHash == c.sourcesHash
		if isExact {
			changes = 0
		}
		candidates = append(candidates, candidate{
			cache:   o,
			idle:    idle,
			state:   idle.State,
			keptBy:  idle.UsedBy,
			changes: changes,
			isExact: isExact,
		})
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
			return []candidate{{cache: o, state: from.idle.State, changes: c.countChangesSince(from.idle)}}
		}
	}
	return []candidate{{cache: o, changes: c.place.Sources.CountChanges(nil)}}
}

func (c *Caches) countChangesSince(idle *dirstore.Copy) int {
	record, _ := os.ReadFile(idle.SourcesFile()) // without the record, all sources count as changed
	return c.place.Sources.CountChanges(filetimes.Record(record))
}

// findClosestBranchCopy returns the best of the branch's copies for one cache, or nil.
func (c *Caches) findClosestBranchCopy(o *openCache) *dirstore.Copy {
	candidates := c.listBranchCandidates(o)
	if len(candidates) == 0 {
		return nil
	}
	markLostWork(candidates, c.attempt.hashCommand())
	return slices.MinFunc(candidates, compareCandidates).idle
}
