//go:build linux

package layerstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/workerd/internal/container/layerdiff"
)

const (
	// A cache with more than maxCacheLayers is compacted to at most compactedLayers.
	maxCacheLayers  = 16
	compactedLayers = 10
	// From urgentLayers on, commits wait for compaction and report its failure. overlayfs allows 500.
	urgentLayers = 100
	// A layer that hides minReclaimBytes starts a compaction, even if the cache has few layers.
	minReclaimBytes = 16 << 20
	// bytesPerPath is how much hidden data counts like one changed path.
	bytesPerPath = 4096
	// growthFactor is how many paths a compaction may link for each changed path.
	growthFactor = 2
)

// compactLayers merges the cache's upper layers if that is due. Other steps can start and commit
// meanwhile.
func (c *cache) compactLayers() error {
	c.mu.Lock()
	isUrgent := len(c.layers) >= urgentLayers
	c.mu.Unlock()
	if isUrgent {
		c.compactMu.Lock()
	} else if !c.compactMu.TryLock() {
		return nil
	}
	version := c.acquireNewest()
	count, err := countLayersToMerge(version.Layers)
	if err == nil && count > 1 {
		err = c.mergeLayers(version.Layers, count)
	}
	c.compactMu.Unlock()
	if err != nil && isUrgent {
		return errors.Join(fmt.Errorf("merge %d layers: %w", len(version.Layers), err), version.Release())
	}
	// A failed compaction loses nothing, and the next commit tries again.
	return version.Release()
}

// countLayersToMerge returns how many of the uppermost layers to merge. A layer is included once the
// changes above it are about as large as the layer, so small steps never pay for a large cache.
func countLayersToMerge(layers []string) (int, error) {
	required := 0
	if len(layers) > maxCacheLayers {
		required = len(layers) - compactedLayers + 1
	}
	var budget int64 // in paths
	for count := 1; count < len(layers); count++ {
		size, err := layerdiff.MeasureTop(layers[count-1:])
		if err != nil {
			return 0, err
		}
		if count == 1 && required == 0 && size.HiddenBytes < minReclaimBytes {
			return 0, nil
		}
		budget += growthFactor * (size.Paths + size.HiddenBytes/bytesPerPath)
		if count < required {
			continue
		}
		paths, err := layerdiff.CountPaths(layers[count], budget)
		if err != nil || paths > budget {
			return count, err
		}
	}
	return len(layers), nil
}

// mergeLayers replaces the uppermost count of the given layers by one, if the newest version is still
// based on them.
func (c *cache) mergeLayers(layers []string, count int) (err error) {
	work, err := c.store.Work()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	merged := filepath.Join(work, "merged")
	if err := layerdiff.Merge(layers, count, merged); err != nil {
		return err
	}
	return c.updateNewest(func(newest *CacheVersion) error {
		added := len(newest.Layers) - len(layers)
		if added < 0 || !slices.Equal(newest.Layers[added:], layers) {
			return nil
		}
		return c.publishLayer(newest.Layers[:added], merged, layers[count:], layerdiff.Unchanged)
	})
}
