package caches

import (
	"context"
	"os"

	"github.com/weirbuild/weir/workerd/internal/dirs/dirstore"
	"github.com/weirbuild/weir/workerd/internal/dirs/nofollow"
	"github.com/weirbuild/weir/workerd/internal/dirs/treecopy"
)

// acceptOffer replaces the job's copy, if it has one, with a copy of another version. A job that only
// reads its caches never gives that copy back, so the worker keeps a second one of what it downloads.
func (c *Caches) acceptOffer(ctx context.Context, o *openCache, from offer) error {
	m := c.attempt.manager
	if from.idle != nil || !c.attempt.grant.Spec.GetOnlyReadsCaches() || from.key.Name == o.oldName {
		return c.copyOffer(ctx, o, from)
	}
	unlock, err := m.downloads.Lock(ctx, from.key)
	if err != nil {
		return err
	}
	local := from
	local.idle, _ = m.store.FindIdle(func(idle *dirstore.Copy) bool {
		isSameCache := idle.Key == from.key && idle.UID == c.uid()
		return isSameCache && isUnusedDownload(idle) && idle.NewestLease() >= from.lease
	})
	if local.idle != nil {
		unlock()
		if c.copyOffer(ctx, o, local) == nil {
			return nil
		}
		return c.copyOffer(ctx, o, from) // a job has taken the idle copy
	}
	defer unlock()
	if err := c.copyOffer(ctx, o, from); err != nil {
		return err
	}
	if err := c.keepDownload(ctx, o, from); err != nil && ctx.Err() == nil {
		m.log.Warn("could not keep a downloaded cache for later jobs", "cache", from.key.Name, "error", err)
	}
	return nil
}

func isUnusedDownload(idle *dirstore.Copy) bool { return idle.UsedBy == 0 && len(idle.Ancestors) > 0 }

// keepDownload stores a clone of a copy that was just restored, in place of earlier downloads. No job
// may have seen the copy yet.
func (c *Caches) keepDownload(ctx context.Context, o *openCache, from offer) error {
	store := c.attempt.manager.store
	store.DiscardCopies(store.RemoveIdle(func(idle *dirstore.Copy) bool { return idle.Key == from.key && isUnusedDownload(idle) })...)
	kept, err := store.NewCopy(from.key, c.uid())
	if err != nil {
		return err
	}
	kept.State = o.offeredState
	kept.AddAncestor(from.lease)
	err = o.cloneInto(ctx, kept)
	if err == nil {
		err = store.PutCopy(kept)
	}
	if err != nil {
		store.DiscardCopies(kept)
	}
	return err
}

func (o *openCache) cloneInto(ctx context.Context, clone *dirstore.Copy) (err error) {
	if err := nofollow.Make(clone.TreeDir(), o.owner); err != nil {
		return err
	}
	if err := treecopy.Copy(o.copy.TreeDir(), clone.TreeDir(), func(string, string) error { return context.Cause(ctx) }); err != nil {
		return err
	}
	if clone.Contents, err = scanContents(clone.TreeDir(), o.cachePath, nil); err != nil {
		return err
	}
	return os.WriteFile(clone.SourcesFile(), o.sources, 0o600)
}
