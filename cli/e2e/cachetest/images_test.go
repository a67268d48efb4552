//go:build linux

package cachetest

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// imageNames are two images in which the same sources give different programs.
var imageNames = []string{"red", "blue"}

// serveImages runs a registry with the images, which have busybox and this machine's make. It returns its address.
func serveImages(t *testing.T) string {
	t.Helper()
	testenv.Need(t, "runc", "runc")
	base, err := mutate.AppendLayers(enginetest.Busybox(t), packProgram(t, findSystemProgram("make")))
	testenv.Must(t, err)
	images := map[string]v1.Image{}
	for _, name := range imageNames {
		images[name], err = mutate.Config(base, v1.Config{Env: []string{"IMAGE=" + name}})
		testenv.Must(t, err)
	}
	return enginetest.ServeImages(t, images)
}

// packProgram returns a layer with a program and its libraries.
func packProgram(t *testing.T, program string) v1.Layer {
	t.Helper()
	libraries, err := exec.Command("ldd", program).Output()
	testenv.Must(t, err)
	var packed bytes.Buffer
	archive := tar.NewWriter(&packed)
	for _, word := range append(strings.Fields(string(libraries)), program) {
		if path, isPath := strings.CutPrefix(word, "/"); isPath {
			content, err := os.ReadFile(word)
			testenv.Must(t, err)
			testenv.Must(t, archive.WriteHeader(&tar.Header{Name: path, Mode: 0o755, Size: int64(len(content))}))
			_, err = archive.Write(content)
			testenv.Must(t, err)
		}
	}
	testenv.Must(t, archive.Close())
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(packed.Bytes())), nil })
	testenv.Must(t, err)
	return layer
}
