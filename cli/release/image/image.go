//go:build linux

package image

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/crypto/x509roots/fallback/bundle"
)

// Release is the image's metadata.
type Release struct {
	Version  string
	Revision string    // the commit
	Source   string    // URL of the repository
	Created  time.Time // the commit's date
}

// Paths and the user id in the image.
const (
	Program = "/usr/local/bin/weir"
	DataDir = "/var/lib/weir" // owned by UserID
	UserID  = 65532
)

// variants has the CPU variant of each architecture whose platform needs one.
var variants = map[string]string{"arm": "v7"}

// Index returns an index with one image for each architecture. programs maps an architecture, such
// as amd64, to the path of its static Linux program.
func Index(r Release, programs map[string]string) (v1.ImageIndex, error) {
	index := mutate.IndexMediaType(empty.Index, types.OCIImageIndex)
	for _, arch := range slices.Sorted(maps.Keys(programs)) {
		image, err := buildImage(r, arch, programs[arch])
		if err != nil {
			return nil, fmt.Errorf("make the image for %s: %w", arch, err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{
			MediaType: types.OCIManifestSchema1, Platform: &v1.Platform{OS: "linux", Architecture: arch, Variant: variants[arch]},
		}})
	}
	return mutate.Annotations(index, r.imageLabels()).(v1.ImageIndex), nil
}

func buildImage(r Release, arch, program string) (v1.Image, error) {
	content, err := os.ReadFile(program)
	if err != nil {
		return nil, err
	}
	files, err := r.rootFilesystem(content)
	if err != nil {
		return nil, err
	}
	open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(files)), nil }
	layer, err := tarball.LayerFromOpener(open, tarball.WithMediaType(types.OCILayer),
		tarball.WithCompressionLevel(9), tarball.WithCompressedCaching)
	if err != nil {
		return nil, err
	}
	base := mutate.ConfigMediaType(mutate.MediaType(empty.Image, types.OCIManifestSchema1), types.OCIConfigJSON)
	image, err := mutate.ConfigFile(base, &v1.ConfigFile{
		Architecture: arch, Variant: variants[arch], OS: "linux",
		Created: v1.Time{Time: r.Created.UTC()}, RootFS: v1.RootFS{Type: "layers"}, Config: r.imageConfig(),
	})
	if err != nil {
		return nil, err
	}
	return mutate.Append(image, mutate.Addendum{
		Layer:   layer,
		History: v1.History{Created: v1.Time{Time: r.Created.UTC()}, CreatedBy: "make release"},
	})
}

func (r Release) imageConfig() v1.Config {
	return v1.Config{
		User:         fmt.Sprintf("%d:%[1]d", UserID),
		Env:          []string{"PATH=/usr/local/bin:/usr/bin:/bin"},
		Entrypoint:   []string{Program},
		Cmd:          []string{"--help"},
		ExposedPorts: map[string]struct{}{"7000/tcp": {}, "7001/tcp": {}},
		Labels:       r.imageLabels(),
		Healthcheck: &v1.HealthConfig{
			Test:        []string{"CMD", Program, "health", "--container"},
			Interval:    10 * time.Second,
			Timeout:     15 * time.Second,
			StartPeriod: time.Minute,
			Retries:     3,
		},
	}
}

func (r Release) imageLabels() map[string]string {
	return map[string]string{
		"org.opencontainers.image.title":       "weir",
		"org.opencontainers.image.description": "A highly available build cluster",
		"org.opencontainers.image.version":     r.Version,
		"org.opencontainers.image.revision":    r.Revision,
		"org.opencontainers.image.source":      r.Source,
		"org.opencontainers.image.created":     r.Created.UTC().Format(time.RFC3339),
	}
}

// publicAuthorities returns Mozilla's root certificates, for services such as S3, in the version that
// go.mod names. It leaves out those that are trusted only in part, which a PEM file cannot express.
func publicAuthorities() (text []byte) {
	for root := range bundle.Roots() {
		if root.Constraint == nil {
			text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: root.Certificate})...)
		}
	}
	return text
}

// rootFilesystem is the image's file system.
func (r Release) rootFilesystem(program []byte) ([]byte, error) {
	id := strconv.Itoa(UserID)
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for _, f := range []struct {
		name    string // ends with / if it is a directory
		mode    int64
		owner   int
		content []byte
	}{
		{"etc/", 0o755, 0, nil},
		{"etc/group", 0o644, 0, []byte("root:x:0:\nweir:x:" + id + ":\n")},
		{"etc/passwd", 0o644, 0, []byte("root:x:0:0:root:/:/sbin/nologin\nweir:x:" + id + ":" + id + ":weir:" + DataDir + ":/sbin/nologin\n")},
		{"etc/ssl/", 0o755, 0, nil},
		{"etc/ssl/certs/", 0o755, 0, nil},
		{"etc/ssl/certs/ca-certificates.crt", 0o644, 0, publicAuthorities()},
		{"tmp/", 0o1777, 0, nil},
		{"usr/", 0o755, 0, nil},
		{"usr/local/", 0o755, 0, nil},
		{"usr/local/bin/", 0o755, 0, nil},
		{Program[1:], 0o755, 0, program},
		{"var/", 0o755, 0, nil},
		{"var/lib/", 0o755, 0, nil},
		{DataDir[1:] + "/", 0o700, UserID, nil},
	} {
		kind := byte(tar.TypeReg)
		if f.name[len(f.name)-1] == '/' {
			kind = tar.TypeDir
		}
		header := &tar.Header{
			Typeflag: kind,
			Name:     f.name,
			Mode:     f.mode,
			Uid:      f.owner,
			Gid:      f.owner,
			Size:     int64(len(f.content)),
			ModTime:  r.Created.Truncate(time.Second),
			Format:   tar.FormatUSTAR,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}
