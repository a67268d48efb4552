//go:build linux

package fetch

import (
	"cmp"
	"runtime"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/jobfault"
)

// platformChoice says which image of an index a job gets.
type platformChoice struct {
	wanted   platform.Name // from --platform; "": the native one, or else fallback
	fallback platform.Name // may be ""
}

// platformOf returns the platform of an index's entry; "" if it is not for Linux.
func platformOf(d v1.Descriptor) platform.Name {
	switch {
	case d.Platform == nil: // Old registries do not name the platform.
		return "linux/amd64"
	case d.Platform.OS != "linux" || d.Platform.Architecture == "":
		return ""
	}
	return platform.Of(d.Platform.Architecture, d.Platform.Variant)
}

// keepBest returns the entries with the best of the platforms that suit.
func keepBest(all []v1.Descriptor, suits func(platform.Name) bool, isBetter func(a, b platform.Name) bool) (best []v1.Descriptor) {
	for _, d := range all {
		switch name := platformOf(d); {
		case name == "" || !suits(name):
		case len(best) == 0 || isBetter(name, platformOf(best[0])):
			best = []v1.Descriptor{d}
		case name == platformOf(best[0]):
			best = append(best, d)
		}
	}
	return best
}

// findBest returns the entries that suit best, without the fallback.
func (c platformChoice) findBest(all []v1.Descriptor) []v1.Descriptor {
	wanted := cmp.Or(c.wanted, platform.Native())
	best := keepBest(all, wanted.Accepts, wanted.Prefers)
	if len(best) > 0 || wanted != platform.Native() {
		return best
	}
	// Only newer variants are left. Take the oldest that this CPU may run.
	mayRun := func(name platform.Name) bool { return name.Architecture() == runtime.GOARCH && name.HasVariantHere() }
	return keepBest(all, mayRun, cmp.Less)
}

// pickImage returns the image of an index that suits best.
func (c platformChoice) pickImage(index v1.ImageIndex) (v1.Image, error) {
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	all := manifest.Manifests
	if best := c.findBest(all); len(best) > 0 {
		return c.imageFromIndex(index, best[0])
	}
	if c.wanted != "" {
		return nil, c.refusePlatforms(describePlatforms(all))
	}
	if best := keepBest(all, c.fallback.Accepts, c.fallback.Prefers); len(best) > 0 {
		return c.openFallback(index, best[0])
	}
	return nil, jobfault.Failed("it is not available for linux/%s, which this worker runs, only for %s", runtime.GOARCH, describePlatforms(all))
}

// openFallback returns a 32-bit image. Its configuration must say so too, or it would get the native caches.
func (c platformChoice) openFallback(index v1.ImageIndex, d v1.Descriptor) (v1.Image, error) {
	img, err := c.imageFromIndex(index, d)
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err == nil && config.Architecture != c.fallback.Architecture() {
		err = jobfault.Failed("its index says %s, but its configuration says %q: run it with --platform %[1]s", platformOf(d), config.Architecture)
	}
	return img, err
}

// checkSingleImage refuses an image without an index that is not for the wanted platform, as Docker does.
func (c platformChoice) checkSingleImage(img v1.Image) error {
	if c.wanted == "" {
		return nil
	}
	config, err := img.ConfigFile()
	if err != nil {
		return err
	}
	own := platform.Of(config.Architecture, config.Variant)
	if c.wanted.Accepts(own) || (config.Variant == "" && own.Architecture() == c.wanted.Architecture()) {
		return nil
	}
	return c.refusePlatforms(string(own))
}

func (c platformChoice) refusePlatforms(available string) error {
	return jobfault.Failed("it is not available for %s, the --platform of the job or its worker, only for %s", c.wanted, available)
}

// imageFromIndex returns an image of an index. The entry may itself be an index for several platforms.
func (c platformChoice) imageFromIndex(index v1.ImageIndex, d v1.Descriptor) (v1.Image, error) {
	if !d.MediaType.IsIndex() {
		return index.Image(d.Digest)
	}
	inner, err := index.ImageIndex(d.Digest)
	if err != nil {
		return nil, err
	}
	return c.pickImage(inner)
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
