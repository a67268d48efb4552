//go:build linux

package fetch

import (
	"runtime"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/cpu"

	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

// platformRank ranks how well this CPU runs programs of a platform. 0 means not at all; otherwise, a
// lower number is better.
func platformRank(p *v1.Platform) int {
	if p == nil { // Old registries do not name the platform.
		p = &v1.Platform{OS: "linux", Architecture: "amd64"}
	}
	if p.OS != "linux" || p.Architecture != runtime.GOARCH {
		return 0
	}
	switch {
	case p.Variant == "", p.Variant == "v1" && p.Architecture == "amd64", p.Variant == "v8" && p.Architecture == "arm64":
		return 1
	case p.Architecture != "amd64":
		return 2 // an unknown variant, which may still run
	}
	if i := slices.Index(amd64Levels(), p.Variant); i >= 0 {
		return 2 + i
	}
	return 0
}

// amd64Levels returns the microarchitecture levels above v1 that this CPU supports.
func amd64Levels() []string {
	x := cpu.X86
	all := []string{"v2", "v3", "v4"}
	switch {
	case !x.HasSSE42 || !x.HasPOPCNT || !x.HasCX16:
		return nil
	case !x.HasAVX2 || !x.HasBMI1 || !x.HasBMI2 || !x.HasFMA:
		return all[:1]
	case !x.HasAVX512F || !x.HasAVX512BW || !x.HasAVX512CD || !x.HasAVX512DQ || !x.HasAVX512VL:
		return all[:2]
	}
	return all
}

// bestForPlatform returns the images that suit this CPU best.
func bestForPlatform(all []v1.Descriptor) (best []v1.Descriptor) {
	least := 0
	for _, d := range all {
		switch l := platformRank(d.Platform); {
		case l == 0 || (least > 0 && l > least):
		case l == least:
			best = append(best, d)
		default:
			least, best = l, []v1.Descriptor{d}
		}
	}
	return best
}

// pickPlatformImage returns the image of an index for this machine.
func pickPlatformImage(index v1.ImageIndex) (v1.Image, error) {
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	best := bestForPlatform(manifest.Manifests)
	if len(best) == 0 {
		return nil, jobfault.Failed("it is not available for linux/%s, which this worker runs, only for %s",
			runtime.GOARCH, describePlatforms(manifest.Manifests))
	}
	return imageFromIndex(index, best[0])
}

// imageFromIndex returns an image of an index. The entry may itself be an index for several platforms.
func imageFromIndex(index v1.ImageIndex, d v1.Descriptor) (v1.Image, error) {
	if !d.MediaType.IsIndex() {
		return index.Image(d.Digest)
	}
	inner, err := index.ImageIndex(d.Digest)
	if err != nil {
		return nil, err
	}
	return pickPlatformImage(inner)
}

// describePlatforms lists the images' platforms. It skips entries with an unknown platform, which only
// describe other images.
func describePlatforms(all []v1.Descriptor) string {
	var names []string
	for _, d := range all {
		if d.Platform != nil && d.Platform.OS != "unknown" {
			names = append(names, d.Platform.String())
		}
	}
	if len(names) == 0 {
		return "no platform"
	}
	return strings.Join(slices.Compact(names), ", ")
}
