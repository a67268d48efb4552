//go:build linux

package layerstore

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// CacheVersion is a version of a cache that is in use. Its layers stay until Release.
type CacheVersion struct {
	// Layers lists the version's directories, the uppermost first. A new cache has none.
	Layers []string

	cache   *cache
	history history

	conflict    string // a path because of which Commit has dropped the changes, or ""
	isCommitted bool
	hasChanged  bool // the committed draft differs from the version
}

// history counts the commits to a cache since the store was opened. It is not stored, because no
// draft outlives the process.
type history struct {
	commits  int
	changes  int // commits that have added or rewritten paths
	rewrites int

	lastRewritten string // a path that the last rewrite has changed
}

func (h *history) countCommit(d layerdiff.Difference) {
	change := d.Change
	if change >= layerdiff.Touched {
		h.commits++
	}
	if change >= layerdiff.Added {
		h.changes++
	}
	if change == layerdiff.Rewritten {
		h.rewrites++
		h.lastRewritten = d.Path
	}
}

func (c *cache) acquireNewest() *CacheVersion {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.acquireLocked()
}

func (c *cache) acquireLocked() *CacheVersion {
	c.users++
	for _, layer := range c.layers {
		c.layerUsers[layer]++
	}
	return &CacheVersion{Layers: c.layers, cache: c, history: c.history}
}

// Release ends the use of a version, and removes those of its layers that nobody needs any more. After Commit,
// it also merges the cache's layers if that is due.
func (v *CacheVersion) Release() (err error) {
	c := v.cache
	defer c.endUse() // The cache stays busy until then, so that DropCache does not move it meanwhile.
	for _, layer := range c.releaseLayers(v.Layers) {
		err = errors.Join(err, removeTree(layer))
	}
	if !v.isCommitted {
		return err
	}
	if fault := c.compactLayers(); fault != nil && v.hasChanged {
		err = errors.Join(err, fmt.Errorf("keep cache %s: %w", c.name, fault))
	}
	return err
}

func (c *cache) releaseLayers(layers []string) (unused []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, layer := range layers {
		c.layerUsers[layer]--
		if c.layerUsers[layer] > 0 {
			continue
		}
		delete(c.layerUsers, layer)
		if !slices.Contains(c.layers, layer) {
			unused = append(unused, layer)
		}
	}
	return unused
}

// updateNewest calls update with the newest version. Meanwhile only update may publish another one.
func (c *cache) updateNewest(update func(newest *CacheVersion) error) error {
	c.updateMu.Lock()
	newest := c.acquireNewest()
	err := update(newest)
	c.updateMu.Unlock()
	return errors.Join(err, newest.Release())
}

// publishLayer moves the directory dir into the cache, and makes a new version that has it between the
// layers above and below. The caller holds updateMu, and has acquired the newest version.
func (c *cache) publishLayer(above []string, dir string, below []string, change layerdiff.Difference) error {
	c.lastNumber++
	layer := filepath.Join(c.dir(), strconv.Itoa(c.lastNumber))
	layers := slices.Concat(above, []string{layer}, below)
	record := currentVersion{Name: c.name, Version: c.lastNumber}
	for _, l := range layers {
		record.Layers = append(record.Layers, filepath.Base(l))
	}
	text, err := json.Marshal(record)
	if err != nil {
		return err
	}
	c.store.publishMu.RLock()
	defer c.store.publishMu.RUnlock()
	if err := c.store.markUnsynced("cache-" + c.dirName); err != nil {
		return err
	}
	if err := os.Rename(dir, layer); err != nil {
		return err
	}
	if err := osfile.ReplaceFile(c.currentFile(), text); err != nil {
		return errors.Join(err, os.RemoveAll(layer))
	}
	c.setNewest(layers, change)
	return nil
}

func (c *cache) setNewest(layers []string, change layerdiff.Difference) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.layers = layers
	c.history.countCommit(change)
}
