//go:build linux

package layerstore

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// A step must never see a file that a merge has linked: git and gzip refuse such files. So layers are
// linked only while no step has them, and are otherwise copied or left alone.

// compactLayers merges some of the cache's layers if that is due. A failure loses nothing, and the next
// commit tries again. So it is reported only once the layers are too many.
func (c *cache) compactLayers() error {
	c.mu.Lock()
	count := len(c.layers)
	c.mu.Unlock()
	isUrgent := count >= urgentLayers
	if isUrgent {
		c.compactMu.Lock()
	} else if count < 2 || !c.compactMu.TryLock() {
		return nil
	}
	defer c.compactMu.Unlock()
	hasLinked, err := c.linkFreeLayers()
	if !hasLinked {
		err = c.copySmallLayers(isUrgent)
	}
	if err != nil && isUrgent {
		return fmt.Errorf("merge %d layers: %w", count, err)
	}
	return nil
}

// linkFreeLayers merges the uppermost layers that no step has mounted, if that is due. Steps start only once
// the old layers are gone.
func (c *cache) linkFreeLayers() (hasLinked bool, _ error) {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	version := c.acquireNewest()
	sizes, err := c.measureLayers(version.Layers)
	if err != nil {
		return false, errors.Join(err, version.Release())
	}
	count, admitSteps := c.reserveLayersToLink(version.Layers, sizes)
	defer admitSteps()
	// Only the files of a directory that was renamed from a lower layer are copied.
	if count > 1 && (count == len(sizes) || c.hasRoomFor(sumSizes(sizes[:count]).MovedBytes, 0)) {
		err = c.mergeSpan(version.Layers, span{0, count}, version.Layers[:count], func(merged string) error {
			return c.publishLayer(nil, merged, version.Layers[count:], layerdiff.Difference{})
		})
		hasLinked = err == nil
	}
	return hasLinked, errors.Join(err, version.Release())
}

// reserveLayersToLink returns how many of the newest version's layers to link, and keeps new steps from
// them until admitSteps is called. The caller has acquired that version.
func (c *cache) reserveLayersToLink(layers []string, sizes []layerdiff.Size) (count int, admitSteps func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	free := 0
	for free < len(layers) && c.layerUsers[layers[free]] == 1 {
		free++
	}
	count = countLayersToLink(sizes[:free])
	c.isLinking = count > 1
	return count, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.isLinking = false
		c.linkingEnded.Broadcast()
	}
}

// copySmallLayers merges layers by copying their files, if that is due. Other steps can start and commit meanwhile.
func (c *cache) copySmallLayers(isUrgent bool) (err error) {
	version := c.acquireNewest()
	defer func() { err = errors.Join(err, version.Release()) }()
	layers := version.Layers
	sizes, err := c.measureLayers(layers)
	if err != nil {
		return err
	}
	chosen := chooseLayersToCopy(sizes)
	size := sumSizes(sizes[chosen.first:chosen.end])
	if chosen.end-chosen.first == len(layers) {
		size.CopyBytes -= size.HiddenBytes
	}
	if chosen.end == 0 || (!isUrgent && !c.hasRoomFor(size.CopyBytes, size.Inodes)) {
		return nil
	}
	return c.mergeSpan(layers, chosen, nil, func(merged string) error {
		return c.updateNewest(func(newest *CacheVersion) error {
			added := len(newest.Layers) - len(layers)
			if added < 0 || !slices.Equal(newest.Layers[added:], layers) {
				return nil
			}
			return c.publishLayer(newest.Layers[:added+chosen.first], merged, layers[chosen.end:], layerdiff.Difference{})
		})
	})
}

// hasRoomFor reports whether a copy would leave at least half of the disk's free space to the builds.
func (c *cache) hasRoomFor(bytes, inodes int64) bool {
	disk, err := osfile.StatDisk(c.store.root)
	if err != nil {
		return false
	}
	hasInodes := disk.Inodes == 0 || uint64(inodes) <= disk.FreeInodes/2
	return bytes <= disk.Free/2 && hasInodes
}

// mergeSpan makes a layer that can replace some of the layers, and calls publish with it. It links the files of
// the layers in linked, and copies all others.
func (c *cache) mergeSpan(layers []string, merging span, linked []string, publish func(merged string) error) (err error) {
	work, err := c.store.Work()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(work)) }()
	merged := filepath.Join(work, "merged")
	if err := layerdiff.Merge(layers[merging.first:], merging.end-merging.first, linked, merged); err != nil {
		return err
	}
	return publish(merged)
}
