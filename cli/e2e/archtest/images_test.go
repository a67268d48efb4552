//go:build linux && !quick

package archtest

import (
	"archive/tar"
	"bytes"
	"os"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// serveIndexes runs a registry with the indexes "multi" and "only32", and returns its address.
func serveIndexes(t *testing.T) (host string) {
	host = enginetest.ServeImages(t, nil)
	v6 := makeImage(t, "linux/arm/v6", armhfRoot+"/bin/busybox")
	v7 := makeImage(t, "linux/arm/v7", armhfRoot+"/bin/busybox")
	arm64 := makeImage(t, "linux/arm64", "/bin/busybox")
	enginetest.PushIndex(t, host+"/library/multi", v6, v7, arm64)
	enginetest.PushIndex(t, host+"/library/only32", v7)
	return host
}

// makeImage returns an image whose shell is the given busybox, and whose $PLATFORM names its platform.
func makeImage(t *testing.T, platformName, busybox string) v1.Image {
	platform, err := v1.ParsePlatform(platformName)
	testenv.Must(t, err)
	program, err := os.ReadFile(busybox)
	testenv.Must(t, err)
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	testenv.Must(t, w.WriteHeader(&tar.Header{Name: "bin/sh", Mode: 0o755, Size: int64(len(program))}))
	_, err = w.Write(program)
	testenv.Must(t, err)
	testenv.Must(t, w.Close())
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: platform.Architecture, Variant: platform.Variant,
		Config: v1.Config{
			Env:          []string{"PATH=/bin", "PLATFORM=" + platformName},
			Cmd:          []string{"sh", "-c", "echo from the service >/index.html; httpd -f -p 8080 -h /"},
			ExposedPorts: map[string]struct{}{"8080/tcp": {}},
		}})
	testenv.Must(t, err)
	image, err = mutate.AppendLayers(image, static.NewLayer(layer.Bytes(), types.DockerUncompressedLayer))
	testenv.Must(t, err)
	return image
}
