//go:build linux

package bench

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path"
	"runtime"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

// serveGoImage returns the handler of an image registry with a single image. The image has this
// machine's Go installation in /go. Of Go's source tree it includes only the directory sources.
func serveGoImage(ctx context.Context, sources string) (http.Handler, error) {
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return nil, err
	}
	tools := "pkg/tool/" + runtime.GOOS + "_" + runtime.GOARCH
	files, err := packGo(os.DirFS(strings.TrimSpace(string(root))), "VERSION", "bin", tools+"/compile",
		tools+"/asm", "pkg/include", "src/go.mod", sources)
	if err != nil {
		return nil, err
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: runtime.GOOS, Architecture: runtime.GOARCH,
		Config: v1.Config{Env: []string{"CGO_ENABLED=0", "GOROOT=/go", "GOTOOLCHAIN=local", "GOPROXY=off"}}})
	if err == nil {
		image, err = mutate.AppendLayers(image, static.NewLayer(files, types.DockerUncompressedLayer))
	}
	if err != nil {
		return nil, err
	}
	manifest, err1 := image.RawManifest()
	config, err2 := image.RawConfigFile()
	configName, err3 := image.ConfigName()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var body []byte
		switch dir, name := path.Split(r.URL.Path); {
		case path.Base(dir) == "manifests":
			w.Header().Set("Content-Type", string(types.DockerManifestSchema2))
			body = manifest
		case name == configName.String():
			body = config
		case path.Base(dir) == "blobs":
			body = files
		}
		_, _ = w.Write(body) // if the write fails, the worker reports it
	}), errors.Join(err1, err2, err3)
}

// packGo returns a tar archive of parts of a Go installation. It leaves out test files, testdata
// and src/cmd.
func packGo(root fs.FS, parts ...string) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	err := w.WriteHeader(&tar.Header{Name: "tmp/", Typeflag: tar.TypeDir, Mode: 0o1777})
	for _, part := range parts {
		err = errors.Join(err, fs.WalkDir(root, part, func(name string, e fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case e.IsDir() && (name == "src/cmd" || e.Name() == "testdata"):
				return fs.SkipDir
			case e.IsDir() || strings.HasSuffix(name, "_test.go"):
				return nil
			}
			content, err := fs.ReadFile(root, name)
			if err == nil {
				err = w.WriteHeader(&tar.Header{Name: "go/" + name, Mode: 0o755, Size: int64(len(content))})
			}
			if err == nil {
				_, err = w.Write(content)
			}
			return err
		}))
	}
	err = errors.Join(err, w.Close())
	return archive.Bytes(), err
}
