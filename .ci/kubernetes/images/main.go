//go:build linux

// Command images writes the images that examples/kubernetes needs, and one for the pods' sandboxes, as an archive
// for ctr images import:
//
//	images ARCHIVE WEIR DEBIAN_LAYER
package main

import (
	"fmt"
	"log"
	"os"
	"runtime"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/cli/release/image"
)

func main() {
	if len(os.Args) != 4 {
		fmt.Fprintln(os.Stderr, "usage: images ARCHIVE WEIR DEBIAN_LAYER")
		os.Exit(2)
	}
	index := must(image.Index(image.Release{Version: "dev", Created: time.Now()}, map[string]string{runtime.GOARCH: os.Args[2]}))
	weir := must(index.Image(must(index.IndexManifest()).Manifests[0].Digest))
	debian := must(tarball.LayerFromFile(os.Args[3]))
	err := tarball.MultiWriteToFile(os.Args[1], map[name.Tag]v1.Image{
		must(name.NewTag("registry.example.org/weir:dev")): weir,
		// The worker image matches examples/compose/Dockerfile. The Debian layer comes last, so
		// that its /etc takes precedence.
		must(name.NewTag("registry.example.org/weir-worker:dev")): makeImage(append(must(weir.Layers()), debian), image.Program),
		must(name.NewTag("registry.example.org/pause:dev")): makeImage([]v1.Layer{debian},
			"sh", "-c", "trap exit TERM; sleep infinity & wait"),
	})
	if err != nil {
		log.Fatal(err)
	}
}

func makeImage(layers []v1.Layer, entrypoint ...string) v1.Image {
	base := must(mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Entrypoint: entrypoint, Env: []string{"PATH=/usr/local/bin:/usr/bin:/bin"}}}))
	return must(mutate.AppendLayers(base, layers...))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
