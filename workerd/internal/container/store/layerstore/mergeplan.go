//go:build linux

package layerstore

import (
	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

// This file decides which layers of a cache are merged. Sizes are listed as the layers are, the uppermost first.

const (
	// More than maxLinkedLayers layers that no step has mounted are linked into at most compactedLayers.
	maxLinkedLayers = 16
	compactedLayers = 10
	// maxCacheLayers is how many layers a cache has before mounted ones are copied.
	maxCacheLayers = 32
	// From urgentLayers on, commits wait for compaction and report its failure. overlayfs allows 500.
	urgentLayers = 100
	// A layer that hides minReclaimBytes starts a compaction, even if the cache has few layers.
	minReclaimBytes = 16 << 20
	// bytesPerPath is how much data counts like one changed path.
	bytesPerPath = 4096
	// growthFactor is how many paths a compaction may link for each changed path.
	growthFactor = 2
)

// countLayersToLink returns how many of the uppermost layers to merge with hard links, given those that no step
// has mounted. A layer is included once the changes above it are about as large as the layer, so small steps
// never pay for a large cache.
func countLayersToLink(sizes []layerdiff.Size) (count int) {
	if len(sizes) > maxLinkedLayers {
		count = extendMerge(sizes, len(sizes)-compactedLayers+1)
	}
	for i, size := range sizes {
		if size.HiddenBytes < minReclaimBytes {
			continue
		}
		if reached := extendMerge(sizes, i+1); reached > i+1 { // otherwise the merge would free nothing
			count = max(count, reached)
		}
	}
	return count
}

// extendMerge returns how many layers a merge of at least the uppermost required ones includes.
func extendMerge(sizes []layerdiff.Size, required int) int {
	var budget int64 // in paths
	for i, size := range sizes {
		if i >= required && size.Inodes > budget {
			return i
		}
		budget += growthFactor * (size.Paths + size.HiddenBytes/bytesPerPath)
	}
	return len(sizes)
}

// span is the adjacent layers from first up to, but without, end.
type span struct{ first, end int }

// chooseLayersToCopy returns the layers to merge by copying, or an empty span. That is all of them if over half
// of their bytes are hidden. Otherwise, if there are too many, it is the small ones that cost least for each layer saved.
func chooseLayersToCopy(sizes []layerdiff.Size) (best span) {
	all := sumSizes(sizes)
	if all.HiddenBytes >= minReclaimBytes && 2*all.HiddenBytes > all.Bytes {
		return span{0, len(sizes)}
	}
	if len(sizes) <= maxCacheLayers {
		return span{}
	}
	var bestCost int64
	limit := max(minReclaimBytes, estimateCopyCost(all)/4)
	for first := range sizes {
		total := estimateCopyCost(sizes[first])
		for end := first + 2; end <= len(sizes) && end-first < len(sizes); end++ {
			total += estimateCopyCost(sizes[end-1])
			cost := total / int64(end-first-1)
			if total <= limit && (best == span{} || cost < bestCost) {
				best = span{first, end}
				bestCost = cost
			}
		}
	}
	return best
}

func estimateCopyCost(size layerdiff.Size) int64 { return size.CopyBytes + size.Paths*bytesPerPath }

func sumSizes(sizes []layerdiff.Size) (sum layerdiff.Size) {
	for _, size := range sizes {
		sum.Paths += size.Paths
		sum.Inodes += size.Inodes
		sum.Bytes += size.Bytes
		sum.HiddenBytes += size.HiddenBytes
		sum.CopyBytes += size.CopyBytes
		sum.MovedBytes += size.MovedBytes
	}
	return sum
}
