//go:build linux

package image

import (
	"archive/tar"
	"bytes"
	"crypto/x509"
	"io"
	"log"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/internal/testenv"
)

var released = Release{Version: "1.2.0", Revision: "0123456789abcdef", Source: "https://git.example.org/weir", Created: time.Unix(1_700_000_000, 0)}

// Two releases of the same commit produce the same image, byte for byte, in a format that Docker
// and registries accept.
func TestTheImageIsReproducible(t *testing.T) {
	programs := map[string]string{}
	for _, arch := range []string{"arm64", "amd64", "arm"} {
		programs[arch] = filepath.Join(t.TempDir(), "weir")
		testenv.Must(t, os.WriteFile(programs[arch], []byte("program for "+arch), 0o700))
	}
	var saved [2][]byte
	var index v1.ImageIndex
	for i := range saved {
		var err error
		if index, err = Index(released, programs); err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "image.tar")
		testenv.Must(t, Save(file, "1.2.0", index))
		if saved[i], err = os.ReadFile(file); err != nil {
			t.Fatal(err)
		}
	}
	if !bytes.Equal(saved[0], saved[1]) {
		t.Error("two images of the same programs differ")
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(saved[0])), nil }
	for tag, platform := range map[string]string{"weir:1.2.0": "linux/amd64", "weir:1.2.0-arm64": "linux/arm64", "weir:1.2.0-arm": "linux/arm/v7"} {
		parsed, err := name.NewTag(tag)
		testenv.Must(t, err)
		image, err := tarball.Image(open, &parsed) // as docker load reads it
		testenv.Must(t, err)
		config, err := image.ConfigFile()
		if err != nil || config.Platform().String() != platform || config.Config.Labels["org.opencontainers.image.version"] != "1.2.0" {
			t.Errorf("%s: %v, %+v", tag, err, config)
		}
	}

	s := httptest.NewServer(registry.New(registry.Logger(log.New(io.Discard, "", 0))))
	defer s.Close()
	to := strings.TrimPrefix(s.URL, "http://") + "/team/weir:1.2.0"
	testenv.Must(t, Push(t.Context(), to, index))
	ref, err := name.ParseReference(to)
	testenv.Must(t, err)
	pushed, err := remote.Index(ref)
	testenv.Must(t, err)
	want, _ := index.Digest()
	if got, err := pushed.Digest(); got != want {
		t.Errorf("the registry has %v, %v; want %v", got, err, want)
	}
}

func TestTheImageHasPublicAuthorities(t *testing.T) {
	files, err := released.rootFilesystem(nil)
	testenv.Must(t, err)
	r := tar.NewReader(bytes.NewReader(files))
	for name := ""; name != "etc/ssl/certs/ca-certificates.crt"; { // the path where Go looks for CA certificates first
		header, err := r.Next()
		if err != nil {
			t.Fatalf("look for the certificates: %v", err)
		}
		name = header.Name
	}
	text, err := io.ReadAll(r)
	if n := bytes.Count(text, []byte("BEGIN CERTIFICATE")); err != nil || n < 50 || !x509.NewCertPool().AppendCertsFromPEM(text) {
		t.Errorf("the image has %d certificates, %v", n, err)
	}
}
