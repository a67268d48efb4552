//go:build linux

package enginetest

import (
	"archive/tar"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/container/fetch/fetchtest"
)

// busyboxEntries returns the entries of an image that contains busybox.
func busyboxEntries(t testing.TB) []fetchtest.Entry {
	t.Helper()
	program := testenv.Need(t, "busybox", "busybox-static")
	content, err := os.ReadFile(program)
	testenv.Must(t, err)
	applets, err := exec.Command(program, "--list").Output()
	testenv.Must(t, err)
	entries := []fetchtest.Entry{
		fetchtest.Dir("bin", 0o755), fetchtest.Dir("etc", 0o755), fetchtest.Dir("tmp", 0o1777),
		fetchtest.File("bin/busybox", string(content), 0o755),
		fetchtest.File("etc/passwd", "root:x:0:0::/root:/bin/sh\n", 0o644),
	}
	for name := range strings.FieldsSeq(string(applets)) {
		if name != "busybox" {
			entries = append(entries, fetchtest.Link(tar.TypeSymlink, "bin/"+name, "busybox"))
		}
	}
	return entries
}

var busyboxCache struct {
	sync.Mutex
	image v1.Image
}

// Busybox returns a base image with a shell and its commands in /bin. All tests share it.
func Busybox(t testing.TB) v1.Image {
	t.Helper()
	busyboxCache.Lock()
	defer busyboxCache.Unlock()
	if busyboxCache.image == nil {
		busyboxCache.image = fetchtest.Image(t, []string{"PATH=/bin", "ORIGIN=busybox"}, busyboxEntries(t))
	}
	return busyboxCache.image
}

// ServeBusybox runs a registry with the image library/busybox, and returns its address.
func ServeBusybox(t testing.TB) (host string) {
	t.Helper()
	return ServeImages(t, map[string]v1.Image{"library/busybox": Busybox(t)})
}

// ServeImages runs a registry that serves each image under its key in images, and returns the
// registry's address.
func ServeImages(t testing.TB, images map[string]v1.Image, options ...registry.Option) (host string) {
	t.Helper()
	s := httptest.NewServer(registry.New(append(options, registry.Logger(log.New(io.Discard, "", 0)))...))
	t.Cleanup(s.Close)
	host = s.Listener.Addr().String()
	for path, image := range images {
		ref, err := name.ParseReference(host+"/"+path, name.Insecure)
		testenv.Must(t, err)
		testenv.Must(t, remote.Write(ref, image))
	}
	return host
}

// BusyboxTree returns a temporary directory that holds the files of the Busybox image.
func BusyboxTree(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	for _, e := range busyboxEntries(t) {
		path := filepath.Join(dir, e.Name)
		var err error
		switch e.Typeflag {
		case tar.TypeDir:
			err = os.Mkdir(path, e.FileInfo().Mode())
		case tar.TypeSymlink:
			err = os.Symlink(e.Linkname, path)
		default:
			err = os.WriteFile(path, []byte(e.Content), e.FileInfo().Mode())
		}
		testenv.Must(t, err)
	}
	return dir
}

// ServeForeignBusybox runs a registry with a Busybox image that claims another architecture, but runs here.
// It returns the image's name.
func ServeForeignBusybox(t testing.TB) string {
	t.Helper()
	return ServeImages(t, map[string]v1.Image{"foreign": BusyboxFor(t, "linux/mips")}) + "/foreign"
}

// BusyboxFor returns a Busybox image that claims a platform, and has it in the variable PLATFORM, but runs here.
func BusyboxFor(t testing.TB, platform string) v1.Image {
	t.Helper()
	claimed, err := v1.ParsePlatform(platform)
	testenv.Must(t, err)
	native := Busybox(t)
	config, err := native.ConfigFile()
	testenv.Must(t, err)
	config = config.DeepCopy()
	config.OS = claimed.OS
	config.Architecture = claimed.Architecture
	config.Variant = claimed.Variant
	config.Config.Env = append(config.Config.Env, "PLATFORM="+platform)
	image, err := mutate.ConfigFile(native, config)
	testenv.Must(t, err)
	return image
}

// PushIndex stores an index of images in a registry without TLS.
func PushIndex(t testing.TB, reference string, images ...v1.Image) {
	t.Helper()
	var index v1.ImageIndex = empty.Index
	for _, image := range images {
		config, err := image.ConfigFile()
		testenv.Must(t, err)
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	}
	ref, err := name.ParseReference(reference, name.Insecure)
	testenv.Must(t, err)
	testenv.Must(t, remote.WriteIndex(ref, index))
}
