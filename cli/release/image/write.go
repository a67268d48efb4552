//go:build linux

package image

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// Save writes an index to a tar file for docker load, which names the image weir:TAG. Docker
// without containerd's image store does not support indexes: there, weir:TAG is the image for
// amd64, and weir:TAG-ARCH that for another architecture.
func Save(file, tag string, index v1.ImageIndex) (err error) {
	dir, err := os.MkdirTemp(filepath.Dir(file), ".image-")
	if err != nil {
		return fmt.Errorf("save the image: %w", err)
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := writeLayout(dir, tag, index); err != nil {
		return fmt.Errorf("save the image: %w", err)
	}
	if err := tarDirectory(file, dir); err != nil {
		return fmt.Errorf("save the image: %w", errors.Join(err, os.Remove(file)))
	}
	return nil
}

func writeLayout(dir, tag string, index v1.ImageIndex) error {
	path, err := layout.Write(dir, empty.Index)
	if err != nil {
		return err
	}
	names := map[string]string{"org.opencontainers.image.ref.name": tag, "io.containerd.image.name": "docker.io/library/weir:" + tag}
	if err := path.AppendIndex(index, layout.WithAnnotations(names)); err != nil {
		return err
	}
	images, err := dockerManifest(tag, index)
	if err != nil {
		return err
	}
	text, err := json.Marshal(images)
	if err != nil {
		return err
	}
	return path.WriteFile("manifest.json", text, 0o644)
}

// dockerManifest names the images for a Docker without support for indexes.
func dockerManifest(tag string, index v1.ImageIndex) (all tarball.Manifest, err error) {
	manifest, err := index.IndexManifest()
	if err != nil {
		return nil, err
	}
	for _, m := range manifest.Manifests {
		image, err := index.Image(m.Digest)
		if err != nil {
			return nil, err
		}
		parts, err := image.Manifest()
		if err != nil {
			return nil, err
		}
		own := "weir:" + tag
		if m.Platform.Architecture != "amd64" {
			own += "-" + m.Platform.Architecture
		}
		d := tarball.Descriptor{Config: blobPath(parts.Config.Digest), RepoTags: []string{own}}
		for _, l := range parts.Layers {
			d.Layers = append(d.Layers, blobPath(l.Digest))
		}
		all = append(all, d)
	}
	return all, nil
}

func blobPath(h v1.Hash) string { return "blobs/" + h.Algorithm + "/" + h.Hex }

// tarDirectory writes a tar file of a directory. The same files always give the same bytes.
func tarDirectory(file, dir string) (err error) {
	out, err := os.Create(file)
	if err != nil {
		return err
	}
	w := tar.NewWriter(out)
	err = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error { // in the order of names
		if err != nil || path == dir {
			return err
		}
		info, err := e.Info()
		if err != nil {
			return err
		}
		header := &tar.Header{
			Typeflag: tar.TypeReg,
			Name:     strings.TrimPrefix(path, dir+"/"),
			Mode:     0o644,
			Size:     info.Size(),
			Format:   tar.FormatUSTAR,
		}
		if e.IsDir() {
			header.Typeflag = tar.TypeDir
			header.Name += "/"
			header.Mode = 0o755
			header.Size = 0
			return w.WriteHeader(header)
		}
		if err := w.WriteHeader(header); err != nil {
			return err
		}
		return appendFile(w, path)
	})
	return errors.Join(err, w.Close(), out.Close())
}

func appendFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// Push sends an index to a registry, such as ghcr.io/example/weir:1.0, with the
// credentials that docker login has stored.
func Push(ctx context.Context, to string, index v1.ImageIndex) error {
	ref, err := name.ParseReference(to)
	if err != nil {
		return fmt.Errorf("push the image: %w", err)
	}
	if err := remote.WriteIndex(ref, index, remote.WithContext(ctx), remote.WithAuthFromKeychain(authn.DefaultKeychain)); err != nil {
		return fmt.Errorf("push the image to %s: %w", ref, err)
	}
	return nil
}
