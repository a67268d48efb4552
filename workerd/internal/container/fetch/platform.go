//go:build linux

package fetch

import (
	"cmp"
	"runtime"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/container"
)

// platformChoice says which image of an index a job gets.
type platformChoice struct {
	wanted   platform.Name // from --platform; "": the native one, or else fallback
	fallback platform.Name // may be ""

	isDigestOfTag bool // the job has named a tag, and not the reference's digest
}

// indexEntry is an entry of an index.
type indexEntry struct {
	v1.Descriptor
	index v1.ImageIndex
}

func listEntries(index v1.ImageIndex, all []v1.Descriptor) (entries []indexEntry) {
	for _, d := range all {
		entries = append(entries, indexEntry{d, index})
	}
	return entries
}

// fallbackImage is an image that was chosen because its index has no native one.
type fallbackImage struct{ v1.Image }

// platformOf returns the platform that an index's entry names; "" if it names none, or is not for Linux.
func platformOf(d indexEntry) platform.Name {
	if d.Platform == nil || d.Platform.OS != "linux" || d.Platform.Architecture == "" {
		return ""
	}
	return platform.Of(d.Platform.Architecture, d.Platform.Variant)
}

// keepBest returns the entries with the best of the platforms that suit.
func keepBest(all []indexEntry, suits func(platform.Name) bool, isBetter func(a, b platform.Name) bool) (best []indexEntry) {
	for _, d := range all {
		switch name := platformOf(d); {
		case name == "" || !suits(name):
		case len(best) == 0 || isBetter(name, platformOf(best[0])):
			best = []indexEntry{d}
		case name == platformOf(best[0]):
			best = append(best, d)
		}
	}
	return best
}

// findBest returns the entries that suit best, without the fallback.
func (c platformChoice) findBest(all []indexEntry) []indexEntry {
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
	return c.pickEntry(listEntries(index, manifest.Manifests))
}

// pickEntry returns the image that suits best. Entries without a platform rank after those that name a
// suitable one, and before the fallback.
func (c platformChoice) pickEntry(all []indexEntry) (v1.Image, error) {
	if best := c.findBest(all); len(best) > 0 {
		return c.openEntry(best[0])
	}
	search := platformSearch{wanted: cmp.Or(c.wanted, platform.Native())}
	search.readEntries(all)
	if best := c.findBest(search.found); len(best) > 0 {
		return c.openEntry(best[0])
	}
	if search.err != nil { // The entry that could not be read may be the right one.
		return nil, search.err
	}
	all = slices.Concat(all, search.found)
	if c.wanted != "" {
		return nil, c.refusePlatforms(describePlatforms(all))
	}
	if best := keepBest(all, c.fallback.Accepts, c.fallback.Prefers); len(best) > 0 {
		return c.openFallback(best[0])
	}
	return nil, &container.MissingPlatformError{
		Failure: jobfault.Failed("it is not available for linux/%s, which this worker runs, only for %s", runtime.GOARCH, describePlatforms(all)),
	}
}

// openFallback returns a 32-bit image. Its configuration must say so too, or it would get the native caches.
func (c platformChoice) openFallback(d indexEntry) (v1.Image, error) {
	img, err := c.openEntry(d)
	if err != nil {
		return nil, err
	}
	config, err := img.ConfigFile()
	if err == nil && config.Architecture != c.fallback.Architecture() {
		err = jobfault.Failed("its index says %s, but its configuration says %q: run it with --platform %[1]s",
			platformOf(d), config.Architecture)
	}
	return fallbackImage{img}, err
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
	return &container.MissingPlatformError{
		Failure: jobfault.Failed("it is not available for %s, the --platform of the job or its worker, only for %s", c.wanted, available),
	}
}

// openEntry returns an image of an index. The entry may itself be an index for several platforms.
func (c platformChoice) openEntry(d indexEntry) (v1.Image, error) {
	if !d.MediaType.IsIndex() {
		return d.index.Image(d.Digest)
	}
	inner, err := d.index.ImageIndex(d.Digest)
	if err != nil {
		return nil, err
	}
	return c.pickImage(inner)
}

// describePlatforms lists the images' platforms. It skips entries with an unknown platform, which only
// describe other images.
func describePlatforms(all []indexEntry) string {
	var names []string
	for _, d := range all {
		if !lacksPlatform(d.Descriptor) && d.Platform.OS != "unknown" {
			names = append(names, d.Platform.String())
		}
	}
	if len(names) == 0 {
		return "no platform"
	}
	return strings.Join(slices.Compact(names), ", ")
}
