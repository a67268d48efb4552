//go:build linux

package fetch

import (
	"cmp"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/weirbuild/weir/proto/platform"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

// maxEntriesRead limits the requests for the entries of an index that name no platform.
const maxEntriesRead = 32

// lacksPlatform reports whether an entry of an index names no platform, which OCI allows.
func lacksPlatform(d v1.Descriptor) bool {
	return d.Platform == nil || (d.Platform.OS == "" && d.Platform.Architecture == "")
}

// platformSearch finds out what the entries without a platform are for, from their configurations and
// nested indexes. It ends at an image for exactly the wanted platform.
type platformSearch struct {
	wanted platform.Name
	found  []indexEntry // each names its platform
	err    error        // of the first entry that could not be read
	read   int
}

func (s *platformSearch) readEntries(all []indexEntry) {
	for _, e := range all {
		if !lacksPlatform(e.Descriptor) {
			continue
		}
		if len(s.found) > 0 && platformOf(s.found[len(s.found)-1]) == s.wanted {
			return
		}
		s.read++
		var err error
		switch {
		case s.read > maxEntriesRead:
			err = jobfault.Failed("its index has more than %d entries without a platform: name the image by its digest", maxEntriesRead)
		case e.MediaType.IsIndex():
			err = s.readNestedIndex(e)
		default:
			err = s.readConfiguration(e)
		}
		if s.err == nil {
			s.err = err
		}
	}
}

func (s *platformSearch) readNestedIndex(e indexEntry) error {
	index, err := e.index.ImageIndex(e.Digest)
	if err != nil {
		return err
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		return err
	}
	entries := listEntries(index, manifest.Manifests)
	hasWanted := false
	for _, inner := range entries {
		if !lacksPlatform(inner.Descriptor) {
			s.found = append(s.found, inner)
			hasWanted = hasWanted || platformOf(inner) == s.wanted
		}
	}
	if !hasWanted {
		s.readEntries(entries)
	}
	return nil
}

func (s *platformSearch) readConfiguration(e indexEntry) error {
	img, err := e.index.Image(e.Digest)
	if err != nil {
		return err
	}
	manifest, err := img.Manifest()
	if err != nil {
		return err
	}
	// Signatures and other artifacts are no images. Early Docker gave configurations no type of their own.
	if kind := manifest.Config.MediaType; !kind.IsConfig() && kind != "application/octet-stream" {
		return nil
	}
	config, err := img.ConfigFile()
	if err != nil {
		return err
	}
	e.Platform = &v1.Platform{
		OS: cmp.Or(config.OS, "linux"), Architecture: cmp.Or(config.Architecture, platform.Native().Architecture()), Variant: config.Variant,
	}
	if config.Variant == "" && e.Platform.Architecture == s.wanted.Architecture() { // Many configurations lack the variant.
		e.Platform.Variant = s.wanted.Variant()
	}
	s.found = append(s.found, e)
	return nil
}
