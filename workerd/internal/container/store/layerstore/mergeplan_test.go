//go:build linux

package layerstore

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/workerd/internal/container/store/layerdiff"
)

func makeSize(files, bytes int64) layerdiff.Size {
	return layerdiff.Size{Paths: files, Inodes: files, Bytes: bytes, CopyBytes: bytes}
}

// A cache that is never idle keeps few layers, however large its downloads are, and copies each byte only a few times.
func TestCopyingKeepsLayersFewAndCostsLittle(t *testing.T) {
	const steps = 3000
	for _, download := range []int64{100_000, 100_000_000} {
		sizes, copied := []layerdiff.Size{makeSize(10_000, 1e9)}, int64(0)
		for range steps {
			sizes = slices.Insert(sizes, 0, makeSize(1, download))
			chosen := chooseLayersToCopy(sizes)
			if chosen.end > 0 {
				merged := sumSizes(sizes[chosen.first:chosen.end])
				if 4*estimateCopyCost(merged) > estimateCopyCost(sumSizes(sizes)) {
					t.Fatalf("a merge copies %+v of %+v", merged, sumSizes(sizes))
				}
				copied += merged.Bytes
				sizes = slices.Replace(sizes, chosen.first, chosen.end, merged)
			}
			if len(sizes) > maxCacheLayers {
				t.Fatalf("the cache has %d layers", len(sizes))
			}
		}
		if times := float64(copied) / float64(steps*download); times > 12 {
			t.Errorf("downloads of %d bytes are copied %.1f times", download, times)
		}
	}
}

func TestWholeCacheIsCopiedOnlyIfOverHalfIsHidden(t *testing.T) {
	for hidden, want := range map[int64]span{500e6: {}, 501e6: {0, 2}} {
		if got := chooseLayersToCopy([]layerdiff.Size{{Paths: 2, HiddenBytes: hidden}, makeSize(10, 1e9)}); got != want {
			t.Errorf("with %d bytes hidden, the layers %v are copied, want %v", hidden, got, want)
		}
	}
}

func TestHiddenFilesAreFreedUnlessThatCostsTooManyLinks(t *testing.T) {
	hiding := layerdiff.Size{Paths: 2, Inodes: 2, HiddenBytes: minReclaimBytes}
	for files, want := range map[int64]int{1000: 3, 100_000: 0} {
		if got := countLayersToLink([]layerdiff.Size{makeSize(1, 1), hiding, makeSize(files, 1e9)}); got != want {
			t.Errorf("above %d files, %d layers are linked, want %d", files, got, want)
		}
	}
}
