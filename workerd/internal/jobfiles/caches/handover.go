package caches

import (
	"context"
	"io"
	"path"
	"slices"
)

// MountKeeper is a workspace, which keeps the mounted directories of its container.
type MountKeeper interface {
	HasMount(target string) bool
	AdoptMount(Mount) error // moves the source away
	SkipMount(target string, why error)
}

// HandOver is Open for a new workspace. The files stay there; only clones may go back, see steps.go.
func (c *Caches) HandOver(ctx context.Context, to MountKeeper, log io.Writer) error {
	if err := c.Open(ctx, log); err != nil {
		return err
	}
	for _, o := range c.open {
		if err := c.handOverCopy(o, to); err != nil {
			return err
		}
	}
	return nil
}

// HandOverMissingMounts gives a workspace the home and the mounted caches that it lacks. They start
// with the files that the image has there.
func (c *Caches) HandOverMissingMounts(to MountKeeper) error {
	paths := c.paths
	home, err := c.attempt.resolveCachePath(path.Join("/", c.place.Home), c.place)
	if err == nil { // an error means that the home is / or the checkout
		paths = append([]cachePath{home}, paths...)
	}
	for _, p := range paths {
		if p.isMount && !to.HasMount(p.path) {
			if err := c.handOverEmptyMount(p, to); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Caches) handOverEmptyMount(p cachePath, to MountKeeper) (err error) {
	o := &openCache{cachePath: p, owner: c.place.Owner}
	o.copy, err = c.newEmptyCopy(o)
	if err != nil {
		return err
	}
	if err := c.mountIntoPlace(o); err != nil {
		to.SkipMount(p.path, err)
		c.attempt.manager.store.DiscardCopies(o.copy)
		return nil
	}
	return c.handOverCopy(o, to)
}

func (c *Caches) handOverCopy(o *openCache, to MountKeeper) error {
	defer c.attempt.manager.store.DiscardCopies(o.copy)
	if !o.isMount {
		return nil
	}
	return to.AdoptMount(Mount{Source: o.copy.TreeDir(), Target: o.path})
}

// LeaveInCheckout gives up the caches that are in the checkout, so that they stay there when it is kept.
func (c *Caches) LeaveInCheckout() {
	if c == nil {
		return
	}
	c.open = slices.DeleteFunc(c.open, func(o *openCache) bool {
		if o.inCheckout != "" {
			c.attempt.manager.store.AddNote(o.copy.Key, "the copy that job %d used stayed in its kept directory", c.attempt.grant.Proof.GetJob())
			c.dropCopy(o)
		}
		return o.inCheckout != ""
	})
}
