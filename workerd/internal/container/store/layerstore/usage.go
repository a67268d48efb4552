//go:build linux

package layerstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/weirbuild/weir/internal/sys/osfile"
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// unmergeableSize stands for a layer with a path that is too long to be measured or merged.
var unmergeableSize = layerdiff.Size{Paths: 1 << 40, CopyBytes: 1 << 50}

// measureLayers returns the size of each layer of a version that the caller has acquired. A layer and the files
// below it never change, so it is measured once.
func (c *cache) measureLayers(layers []string) (sizes []layerdiff.Size, err error) {
	c.sizesMu.Lock()
	defer c.sizesMu.Unlock()
	known := map[string]layerdiff.Size{}
	for i, layer := range layers {
		size, ok := c.sizes[layer]
		if !ok {
			size, err = layerdiff.MeasureTop(layers[i:])
		}
		if errors.Is(err, syscall.ENAMETOOLONG) {
			size = unmergeableSize
			err = nil
		}
		if err != nil {
			return nil, err
		}
		known[layer] = size
		sizes = append(sizes, size)
	}
	c.sizes = known
	return sizes, nil
}

// pastUsage is what a cache took on the disk until a commit.
type pastUsage struct {
	until time.Time
	size  layerdiff.Size
}

// maxPastUsages limits cache.pastUsages. A build that began earlier is judged by the oldest.
const maxPastUsages = 1000

// recordUsage notes the size of the newest version, before a commit replaces it. It must be called within updateNewest.
func (c *cache) recordUsage(newest *CacheVersion) {
	sizes, _ := c.measureLayers(newest.Layers) // a cache that cannot be measured counts as small
	c.pastUsages = append(c.pastUsages[max(0, len(c.pastUsages)+1-maxPastUsages):], pastUsage{time.Now(), sumSizes(sizes)})
}

// DropLargeCache implements container.Store.
func (s *Store) DropLargeCache(scope, name string, at time.Time) (isDropped bool, err error) {
	disk, err := osfile.StatDisk(s.root)
	if err != nil {
		return false, fmt.Errorf("remove cache %s: %w", name, err)
	}
	c, err := s.holdCache(scope, name)
	if err != nil {
		return false, err
	}
	defer c.endUse()
	err = c.updateNewest(func(newest *CacheVersion) error {
		c.recordUsage(newest)
		i := slices.IndexFunc(c.pastUsages, func(u pastUsage) bool { return !u.until.Before(at) })
		size := c.pastUsages[max(0, i)].size
		if size.Bytes <= disk.Size/10 && (disk.Inodes == 0 || uint64(size.Inodes) <= disk.Inodes/10) {
			return nil
		}
		if err := os.Remove(c.currentFile()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		isDropped = true
		c.pastUsages = nil
		c.setNewest(nil, layerdiff.Difference{Change: layerdiff.Rewritten, Path: "."})
		return nil
	})
	if err != nil {
		err = fmt.Errorf("remove cache %s: %w", name, err)
	}
	return isDropped, err
}
