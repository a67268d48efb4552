package jobfiles

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/internal/owndir"
)

// openWorkspaceCaches is OpenCaches for a job with a workspace. A new workspace gets copies of the caches, which then
// are part of it. In a container, the home and the caches outside the checkout are kept as mounts.
func (c *Caches) openWorkspaceCaches(ctx context.Context, paths []cachePath, log io.Writer) error {
	a, w := c.attempt, c.attempt.workspace
	if a.update.IsCold() && !w.request.Fresh {
		if err := c.openAll(ctx, paths, log); err != nil {
			return err
		}
		for _, o := range c.open {
			if err := c.adoptCopy(o); err != nil {
				return err
			}
		}
	}
	c.Mounts = nil
	if c.place.Image == "" {
		return nil
	}
	if last := a.update.ImageDigest; last != "" && last != c.place.ImageDigest {
		w.tellUser(log, "the image has changed: the home starts again, and --fresh also removes what was built with the old one")
		a.update.Mounts, a.update.Prepared = nil, nil
	}
	a.update.ImageDigest = c.place.ImageDigest
	home, err := a.resolveCachePath(path.Join("/", c.place.Home), c.place)
	if err == nil { // an error means that the home is / or the checkout
		paths = append([]cachePath{home}, paths...)
	}
	for _, p := range paths {
		if p.isMount && !slices.ContainsFunc(a.update.Mounts, func(kept string) bool { return isWithin(p.path, kept) }) {
			if err := c.addMount(p, log); err != nil {
				return err
			}
		}
	}
	slices.Sort(a.update.Mounts) // mount outer directories first
	c.Mounts = nil
	for _, target := range a.update.Mounts {
		c.Mounts = append(c.Mounts, Mount{Source: w.mountDir(target), Target: target})
	}
	return nil
}

// addMount makes a directory of the container part of the workspace, starting with the files that
// the image has there.
func (c *Caches) addMount(p cachePath, log io.Writer) (err error) {
	store := c.attempt.manager.store
	o := &openCache{cachePath: p, owner: c.place.Owner}
	o.copy, err = c.newEmptyCopy(o)
	if err != nil {
		return err
	}
	if err := c.mountIntoPlace(o); err != nil {
		c.attempt.workspace.tellUser(log, "%s is not kept for the next command: %v", p.path, err)
		store.DiscardCopies(o.copy)
		return nil
	}
	return c.adoptCopy(o)
}

// adoptCopy hands the files of a cache that is already in place over to the workspace. They are
// never returned to the cache.
func (c *Caches) adoptCopy(o *openCache) error {
	a := c.attempt
	defer a.manager.store.DiscardCopies(o.copy)
	if !o.isMount {
		return nil
	}
	dir := a.workspace.mountDir(o.path)
	a.update.Mounts = append(a.update.Mounts, o.path)
	if err := owndir.RemoveAll(dir); err != nil { // remove the directory of an earlier image
		return err
	}
	return os.Rename(o.copy.TreeDir(), dir)
}

func (w *openWorkspace) mountDir(target string) string {
	return filepath.Join(w.copy.TreeDir(), fmt.Sprintf("mount-%.8x", sha256.Sum256([]byte(target))))
}
