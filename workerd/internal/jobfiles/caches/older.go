package caches

import (
	"context"
	"os"
	"path/filepath"
	"strings"

	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
)

// This file handles caches from release 0.3.0. That release kept no record of a cache's sources,
// and did not put the checkout's path into the name of a cache in the checkout.

// nameOldCache returns the name that release 0.3.0 gave to a cache in the checkout of a job on the
// host.
func (a *Attempt) nameOldCache(inCheckout string) string {
	return nameCache("", "host", strings.TrimSuffix("./"+inCheckout+" of "+a.describeRepository(), " of "))
}

// listOldOffers returns the saved versions of a cache under its name from release 0.3.0, unless a
// job on this worker has failed with such a version.
func (c *Caches) listOldOffers(ctx context.Context, o *openCache) (offers []offer) {
	a := c.attempt
	retired, _ := a.manager.store.FindIdle(func(idle *dirstore.Copy) bool { return idle.IsRetired && idle.Key == a.ownKey(o.oldName) })
	if o.oldName == "" || retired != nil {
		return nil
	}
	for _, scope := range []string{a.grant.CacheScope, a.grant.Files.GetReadScope()} {
		if old, _ := a.findFirstSaved(ctx, scope, []string{o.oldName}, false); old != nil {
			offers = append(offers, a.offerSaved(old))
		}
	}
	return offers
}

// upgradeOldCopy converts a copy from release 0.3.0, and does nothing for other copies. An old copy
// is recognised by its old name, or by its contents never having been scanned.
func (c *Caches) upgradeOldCopy(o *openCache, hasKnownContents bool) error {
	own := o.copy
	if own.Key.Name == o.oldName {
		o.isOld = true
		c.attempt.manager.store.ChangeKey(own, c.attempt.ownKey(o.usualName()))
	}
	wasLeftHere := !hasKnownContents && o.label == fromWorker
	if !wasLeftHere && !o.isOld {
		return nil
	}
	own.Changed = own.Filled
	return os.RemoveAll(filepath.Join(own.TreeDir(), stateFile))
}

// retireOldCache keeps this worker from restoring a cache under its name from release 0.3.0 again,
// since that cache may have been built at another path.
func (c *Caches) retireOldCache(o *openCache) {
	store := c.attempt.manager.store
	key := c.attempt.ownKey(o.oldName)
	store.DiscardCopies(store.RemoveIdle(func(idle *dirstore.Copy) bool { return idle.Key == key })...)
	mark, err := store.NewCopy(key, c.uid())
	if err != nil {
		return
	}
	mark.IsRetired = true
	if store.PutCopy(mark) != nil {
		store.DiscardCopies(mark)
	}
}
