//go:build linux

package fetch

import (
	"fmt"
	"slices"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/match"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

const (
	ociPrefix     = "oci:"
	archivePrefix = "docker-archive:"
)

// localRef splits a reference to a local file. Its path is absolute or begins with a dot.
func localRef(ref string) (kind, path string, ok bool) {
	for _, prefix := range []string{ociPrefix, archivePrefix} {
		path, ok := strings.CutPrefix(ref, prefix)
		if ok && (strings.HasPrefix(path, "/") || strings.HasPrefix(path, ".")) {
			return prefix, path, true
		}
	}
	return "", "", false
}

// openLocal opens a local image. If its path ends with @DIGEST, the image must have that digest.
func openLocal(kind, path string, choice platformChoice) (v1.Image, error) {
	path, hash, pinned := strings.Cut(path, "@sha256:")
	img, err := openFile(kind, path, choice)
	if err != nil {
		return nil, err
	}
	if !pinned {
		if err := choice.checkSingleImage(img); err != nil {
			return nil, jobfault.Failed("image %s%s: %s", kind, path, err)
		}
		return img, nil
	}
	if digest, err := img.Digest(); err != nil || digest.Hex != hash {
		return nil, jobfault.Failed("image %s%s does not have the digest sha256:%s: has it just changed?", kind, path, hash)
	}
	return img, nil
}

func openFile(kind, path string, choice platformChoice) (v1.Image, error) {
	if kind == archivePrefix {
		img, err := tarball.ImageFromPath(path, nil)
		if err != nil {
			return nil, jobfault.Failed("image %s%s: %s", kind, path, err)
		}
		return img, nil
	}
	img, err := openLayout(path, choice)
	if err != nil {
		return nil, jobfault.Failed("image %s%s: %s", kind, path, err)
	}
	return img, nil
}

// openLayout opens an image of an OCI layout: the one with the tag after the path or, without a
// tag, the only one for this platform.
func openLayout(path string, choice platformChoice) (v1.Image, error) {
	tag := ""
	if i := strings.LastIndexByte(path, ':'); i > strings.LastIndexByte(path, '/') {
		path, tag = path[:i], path[i+1:]
	}
	index, err := layout.ImageIndexFromPath(path)
	if err != nil {
		return nil, err
	}
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	all := slices.DeleteFunc(manifest.Manifests, func(d v1.Descriptor) bool { return tag != "" && !match.Name(tag)(d) })
	if best := choice.findBest(listEntries(index, all)); len(best) > 0 {
		all = nil
		for _, e := range best {
			all = append(all, e.Descriptor)
		}
	} else if slices.ContainsFunc(all, lacksPlatform) {
		all = slices.DeleteFunc(all, func(d v1.Descriptor) bool { return !lacksPlatform(d) })
	}
	switch {
	case len(all) != 1 && tag == "":
		return nil, fmt.Errorf("the layout has %d images: name one with oci:PATH:TAG", len(all))
	case len(all) == 0:
		return nil, fmt.Errorf("the layout has no image with the tag %s", tag)
	case len(all) > 1 && lacksPlatform(all[0]):
		return choice.pickEntry(listEntries(index, all))
	}
	return choice.openEntry(indexEntry{all[0], index})
}
