//go:build linux

package fetchtest

import (
	"archive/tar"
	"bytes"
	"io"
	"runtime"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/proto/platform"
)

// Entry is an entry of a layer: a header and its content.
type Entry struct {
	tar.Header
	Content string
}

// File returns a regular file that belongs to root.
func File(name, content string, mode int64) Entry {
	return Entry{tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: mode}, content}
}

// Dir returns a directory that belongs to root.
func Dir(name string, mode int64) Entry {
	return Entry{tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: mode}, ""}
}

// Link returns a symbolic or hard link.
func Link(kind byte, name, target string) Entry {
	return Entry{tar.Header{Name: name, Typeflag: kind, Linkname: target, Mode: 0o777}, ""}
}

// Image returns an image with these layers.
func Image(t testing.TB, env []string, layers ...[]Entry) v1.Image {
	t.Helper()
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: v1.Config{Env: env}})
	for _, entries := range layers {
		var layer v1.Layer
		content := buildTar(t, entries)
		layer, err = tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(content)), nil },
			tarball.WithCompressedCaching)
		if err == nil {
			img, err = mutate.AppendLayers(img, layer)
		}
		testenv.Must(t, err)
	}
	testenv.Must(t, err)
	return img
}

// ImageFor returns a small image for a platform, with the variable FOR=PLATFORM.
func ImageFor(t testing.TB, name platform.Name) v1.Image {
	t.Helper()
	img := Image(t, []string{"FOR=" + string(name)}, []Entry{File("platform", string(name), 0o644)})
	config, err := img.ConfigFile()
	testenv.Must(t, err)
	config.Architecture = name.Architecture()
	config.Variant = name.Variant()
	img, err = mutate.ConfigFile(img, config)
	testenv.Must(t, err)
	return img
}

func buildTar(t testing.TB, entries []Entry) []byte {
	t.Helper()
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, e := range entries {
		h := e.Header
		h.Size = int64(len(e.Content))
		testenv.Must(t, w.WriteHeader(&h))
		if _, err := io.WriteString(w, e.Content); err != nil {
			t.Fatal(err)
		}
	}
	testenv.Must(t, w.Close())
	return b.Bytes()
}
