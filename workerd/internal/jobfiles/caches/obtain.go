package caches

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/weirbuild/weir/proto/client"
	"github.com/weirbuild/weir/proto/pb"
	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/filetimes"
	"github.com/weirbuild/weir/workerd/internal/jobfiles/transfer"
)

// A job starts from the first of these that it can get:
//
//  1. For a branch's job, a clone of the branch copy that chooseClosest has picked.
//  2. An offer: a version that is better than the job's own copy. It is restored from the cluster or cloned
//     from an idle copy, and may be from the read scope, the other client whose caches the job may read.
//  3. The job's own copy: an idle copy that it takes out of this worker's store. A job with a workspace, or
//     one that only reads its caches, takes none. The idle copy is an offer for such a job.
//  4. For a branch's job, a clone of the closest branch copy.
//  5. An empty directory.
//
// A version is named by the lease of the job that made it, so the offer with the higher lease is newer.

// offer is a version of a cache from which a job can get a copy of its own.
type offer struct {
	key   dirstore.Key
	lease uint64
	bytes int64
	idle  *dirstore.Copy // an idle copy on this worker; nil if the version is in the cluster
}

func (a *Attempt) offerSaved(b *pb.Bundle) offer {
	return offer{key: keyIn(a.grant, b.GetCacheScope(), b.GetCacheName()), lease: b.GetLease(), bytes: b.GetManifest().GetBytes()}
}

// clonesCaches reports whether the job gets clones of this worker's copies, which then stay available
// to other jobs.
func (a *Attempt) clonesCaches() bool { return a.hasWorkspace() || a.grant.Spec.GetOnlyReadsCaches() }

// obtainCopy gives a cache a copy for this attempt alone, as warm as possible.
func (c *Caches) obtainCopy(ctx context.Context, o *openCache) error {
	a := c.attempt
	store := c.attempt.manager.store
	isBusy := slices.ContainsFunc(o.names, func(name string) bool { return store.HasCache(a.ownKey(name).ID()) })
	isBusy = isBusy && !a.clonesCaches()
	if !a.clonesCaches() {
		c.takeOwnCopy(ctx, o)
	}
	if !a.isOnBranch() { // chooseClosest has done it otherwise
		c.lookUpOffers(ctx, o)
	}
	if o.branchCopy != nil {
		c.cloneBranchCopy(ctx, o, o.branchCopy)
		if o.copy != nil {
			return c.finishOrDiscard(o)
		}
	}
	trouble := o.lookupErr
	isPartial := trouble != nil
	for _, from := range o.offers {
		err := c.acceptOffer(ctx, o, from)
		if err == nil {
			break
		}
		if !errors.Is(err, errNotSaved) && !errors.Is(err, dirstore.ErrTaken) {
			trouble = err
			isPartial = isPartial || errors.Is(err, errUnreachable) || transfer.IsMachineFault(err)
		}
	}
	if o.copy == nil && a.isOnBranch() { // a job of main may just have taken the shared copy
		c.cloneBranchCopy(ctx, o, c.findClosestBranchCopy(o))
		if o.copy != nil {
			return c.finishOrDiscard(o)
		}
	}
	if o.copy == nil {
		if err := c.startEmpty(o, c.explainEmpty(o, trouble), isPartial); err != nil {
			return err
		}
	}
	if o.label == fromWorker && o.saved.GetLease() > o.copy.NewestLease() && o.saved.GetCacheName() == o.copy.Key.Name {
		o.origin += fmt.Sprintf(", although job %d has saved a newer one", o.saved.GetJob())
	} else if o.label != fromWorker && isBusy && !o.hadCopy {
		o.origin += "; another job is using this worker's copy"
	}
	return c.finishOrDiscard(o)
}

// lookUpOffers finds the shared versions of a cache, on this worker and in the cluster.
func (c *Caches) lookUpOffers(ctx context.Context, o *openCache) {
	a := c.attempt
	o.saved, o.lookupErr = a.findFirstSaved(ctx, a.grant.CacheScope, o.names, o.copy != nil)
	o.offers = c.listOffers(ctx, o)
}

func (c *Caches) finishOrDiscard(o *openCache) error {
	if err := c.finishCopy(o); err != nil {
		c.attempt.manager.store.DiscardCopies(o.copy)
		return err
	}
	return nil
}

// takeOwnCopy takes the idle copy that suits the job best, if there is one.
func (c *Caches) takeOwnCopy(ctx context.Context, o *openCache) {
	a := c.attempt
	m := c.attempt.manager
	preferences := []func(*dirstore.Copy) bool{
		func(idle *dirstore.Copy) bool { // prefer a copy that was last used together with another of this job's caches
			return slices.ContainsFunc(c.open, func(other *openCache) bool { return other.label == fromWorker && other.copy.UsedBy == idle.UsedBy })
		},
		func(idle *dirstore.Copy) bool { return o.inCheckout != "" && c.isSameInvocation(idle.BuiltBy) },
		func(idle *dirstore.Copy) bool { return idle.Command == a.hashCommand() },
		func(*dirstore.Copy) bool { return true },
	}
	for _, name := range append(slices.Clip(o.names), o.oldName) {
		key := a.ownKey(name)
		m.store.DiscardCopies(m.store.RemoveIdle(func(idle *dirstore.Copy) bool {
			return idle.Key == key && (idle.UID != c.uid() || a.isReadCleared(name, idle.State))
		})...)
		isPending := m.saver.awaitPacking(ctx, key, o.inCheckout != "")
		for _, isPreferred := range preferences {
			o.copy = m.store.TakeCopy(func(idle *dirstore.Copy) bool { return idle.Key == key && !idle.IsRetired && isPreferred(idle) })
			if o.copy != nil {
				o.origin = "kept on this worker"
				o.label = fromWorker
				o.hadCopy = true
				o.isChanged = isPending
				o.sources, _ = os.ReadFile(o.copy.SourcesFile()) // without the record, all sources count as changed
				return
			}
		}
	}
}

// listOffers returns the versions of a cache that are better than the job's own copy, if it has
// one, newest first. A large version is not worth transferring while the own copy is recent.
func (c *Caches) listOffers(ctx context.Context, o *openCache) (offers []offer) {
	a := c.attempt
	own := o.copy
	if a.clonesCaches() {
		offers = c.listIdle(o, a.grant.CacheScope)
	}
	if saved := a.offerSaved(o.saved); o.saved != nil && (own == nil || o.prefersSaved(saved)) {
		offers = append(offers, saved)
	}
	for _, other := range c.listReadable(ctx, o) {
		if own == nil || (other.lease > cmp.Or(own.ReadFrom, own.NewestLease()) && isWorthTransfer(other, own.Made)) {
			offers = append(offers, other)
		}
	}
	slices.SortStableFunc(offers, func(x, y offer) int { return cmp.Compare(y.lease, x.lease) })
	if own == nil && len(offers) == 0 {
		return c.listOldOffers(ctx, o)
	}
	return offers
}

// isWorthTransfer reports whether a newer version is small, or the own copy, which dates from
// ownTime, is old.
func isWorthTransfer(newer offer, ownTime time.Time) bool {
	return newer.bytes <= smallCacheBytes || time.Since(ownTime) > resaveInterval
}

// prefersSaved reports whether the version in the cluster should replace this worker's own copy.
func (o *openCache) prefersSaved(saved offer) bool {
	own := o.copy
	if savedRank, ownRank := o.rankName(saved.key.Name), o.rankName(own.Key.Name); savedRank != ownRank {
		return savedRank < ownRank
	}
	if own.IsPartial && isMuchSmaller(own.CountBytes(), saved.bytes) {
		return true
	}
	return !o.isChanged && saved.lease > own.NewestLease() && isWorthTransfer(saved, own.Used)
}

func isMuchSmaller(bytes, than int64) bool { return bytes < than/2 }

// listReadable returns the versions of a cache in the scope that the job may read: this worker's, then the cluster's.
func (c *Caches) listReadable(ctx context.Context, o *openCache) (offers []offer) {
	a := c.attempt
	scope := c.attempt.grant.Files.GetReadScope()
	if scope == "" {
		return nil
	}
	offers = c.listIdle(o, scope)
	if saved, _ := a.findFirstSaved(ctx, scope, o.names, o.copy != nil); saved != nil {
		offers = append(offers, a.offerSaved(saved))
	}
	return offers
}

// listIdle returns this worker's version of a cache in a scope, if it has one.
func (c *Caches) listIdle(o *openCache, scope string) []offer {
	a := c.attempt
	for _, name := range o.names {
		key := keyIn(a.grant, scope, name)
		if idle, record := a.manager.store.FindIdle(func(idle *dirstore.Copy) bool {
			return idle.Key == key && idle.UID == c.uid() && idle.Filled != 0
		}); idle != nil {
			return []offer{{key: key, lease: record.NewestLease(), bytes: record.CountBytes(), idle: idle}}
		}
	}
	return nil
}

// newEmptyCopy returns an empty copy under the most specific name that a cache has so far.
func (c *Caches) newEmptyCopy(o *openCache) (*dirstore.Copy, error) {
	rank := min(len(o.names)-1, o.rankName(o.saved.GetCacheName()))
	if o.copy != nil {
		rank = min(rank, o.rankName(o.copy.Key.Name))
	}
	store := c.attempt.manager.store
	key := c.attempt.ownKey(o.names[rank])
	if c.attempt.isOnBranch() {
		key = c.attempt.branchKey(o.names[0])
	}
	made, err := store.NewCopy(key, c.uid())
	if err != nil {
		return nil, err
	}
	if err := errors.Join(nofollow.Make(made.TreeDir(), o.owner), os.Chtimes(made.TreeDir(), emptyCacheTime, emptyCacheTime)); err != nil {
		store.DiscardCopies(made)
		return nil, err
	}
	return made, nil
}

// replaceCopy makes made the job's copy. The previous copy is discarded if it has the same key or
// the old release's name. Otherwise it goes back to the store, since other jobs use its name.
func (c *Caches) replaceCopy(o *openCache, made *dirstore.Copy) {
	store := c.attempt.manager.store
	if old := o.copy; old != nil {
		isSuperseded := old.Key == made.Key || old.Key.Name == o.oldName
		if isSuperseded || store.PutCopy(old) != nil {
			store.DiscardCopies(old)
		}
	}
	o.copy = made
	o.isChanged = false
	o.isOld = false
}

// copyOffer clones or restores an offered version, and makes the result the job's copy. If that fails, the job
// keeps the copy that it had.
func (c *Caches) copyOffer(ctx context.Context, o *openCache, from offer) error {
	a := c.attempt
	store := c.attempt.manager.store
	made, err := c.newEmptyCopy(o)
	if err != nil {
		return err
	}
	origin := "copied on this worker"
	label := fromCluster
	var sources filetimes.Record
	if from.idle != nil {
		made.State, sources, err = cloneIdle(ctx, store, from.idle, made.TreeDir())
	} else {
		var state *savedState
		origin, state, err = a.restoreSaved(ctx, from.key, cacheFill{dir: made.TreeDir(), owner: o.owner, keepsOwners: c.place.Image != ""})
		made.Filled = from.lease
		if state != nil {
			made.State = state.State
			sources = state.Sources
		}
	}
	if err == nil && from.key.Scope == a.grant.CacheScope && a.isReadCleared(from.key.Name, made.State) {
		err = errNotSaved
	}
	if err != nil {
		store.DiscardCopies(made)
		return err
	}
	o.offeredState = made.State
	if from.key.Scope != a.grant.CacheScope {
		made.ReadFrom = from.lease
		origin += ", from the client whose caches this job may read"
		label = fromReadScope
	}
	if o.copy != nil {
		origin += ", which is newer than this worker's"
	}
	made.AddAncestor(o.saved.GetLease())
	c.replaceCopy(o, made)
	o.sources = sources
	o.origin = origin
	o.label = label
	o.isOld = from.key.Name == o.oldName
	return nil
}

// cloneIdle copies an idle copy into an empty directory.
func cloneIdle(
	ctx context.Context,
	s *dirstore.Store,
	idle *dirstore.Copy,
	dir string,
) (state dirstore.State, sources filetimes.Record, err error) {
	err = s.ReadCopy(ctx, func(other *dirstore.Copy) bool { return other == idle }, func(ctx context.Context, from string) error {
		state = idle.State
		sources, _ = os.ReadFile(idle.SourcesFile()) // without the record, all sources count as changed
		return treecopy.Copy(from, dir, func(string, string) error { return context.Cause(ctx) })
	})
	return state, sources, err
}

// startEmpty replaces the job's copy, if it has one, with an empty copy. isPartial means that a
// saved version may exist but could not be restored. Otherwise the new copy may later replace the
// saved version.
func (c *Caches) startEmpty(o *openCache, why string, isPartial bool) error {
	made, err := c.newEmptyCopy(o)
	if err != nil {
		return err
	}
	made.IsPartial = isPartial
	if !isPartial {
		made.AddAncestor(o.saved.GetLease())
	}
	c.replaceCopy(o, made)
	o.sources = nil
	o.origin = "starts empty, since " + why
	o.label = fromNowhere
	return nil
}

func (c *Caches) explainEmpty(o *openCache, trouble error) string {
	a := c.attempt
	why := "no job has saved one"
	switch {
	case trouble != nil:
		return "it could not be restored: " + client.Message(trouble)
	case !a.sharesCaches():
		why = "the pool shares no caches, and this worker has none"
	}
	if o.inCheckout != "" && c.place.Image != "" {
		why += " for this project and image"
	} else if o.inCheckout != "" {
		why += " for this project and path"
	}
	if key := a.grant.Spec.GetCacheKey(); key != "" {
		why += fmt.Sprintf(" with the key %q", key)
	}
	if a.ownKey(o.usualName()).Cleared != 0 {
		why += " after it was last cleared"
	}
	return why
}

// finishCopy makes the job's copy ready for use: with the right name and owner, and with known contents.
func (c *Caches) finishCopy(o *openCache) (err error) {
	own := o.copy
	isKnown := own.Contents != nil && own.Contents.Fingerprint != ""
	if err := c.upgradeOldCopy(o, isKnown); err != nil {
		return err
	}
	isReowned, err := dirstore.Reown(own.TreeDir(), c.place.Owner)
	if err = cmp.Or(err, dirstore.AllowChanges(own.TreeDir())); err == nil && (!isKnown || isReowned) {
		own.Contents, err = scanContents(own.TreeDir(), o.cachePath, nil)
	}
	return err
}
