//go:build linux

package citest

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

// runRecipe runs a workflow for images up to a step, which must end with wantCode. It returns the last digest.
func (w *world) runRecipe(file, image, buildxConfig string, lastStep, wantCode int) (digest string) {
	w.Helper()
	r := w.newRunner()
	writeFile(w.TB, r.home+"/.docker/config.json", `{"auths": {"registry.example.org": {"auth": "dXNlcjpwYXNzd29yZA=="}}}`)
	w.Must(os.WriteFile(r.home+"/docker", fmt.Appendf(nil, "#!/bin/sh\nshift; exec %s/cli-plugins/docker-buildx \"$@\"\n", buildxConfig), 0o755))
	r.setVariables("IMAGE=" + image)
	values := []string{"steps.meta.outputs.tags", image + ":1\n" + image + ":latest\n", "steps.meta.outputs.labels", "a=1, \"$2\"\r\nb=\n"}
	for i := range lastStep + 1 {
		code := 0
		if i == lastStep {
			code = wantCode
		}
		s := r.listExampleSteps(file, "image", values...)[i]
		writeFile(w.TB, r.home+"/output", "")
		r.check([]step{s}, code)
		if _, rest, ok := strings.Cut(readFile(w.TB, r.home+"/output"), "digest="); ok {
			digest = strings.TrimSpace(rest)
			values = append(values, "steps."+s.id+".outputs.digest", digest)
		}
	}
	return digest
}

func TestImageRecipes(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	registry, buildx := enginetest.ServeBusybox(t), dockertest.Buildx(t)
	daemon := dockertest.StartBuildKit(t, registry)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.RunAsAdmin("pool", "create", "images", "--worker-cap", "images.cap", "--teams=false")
	w.RunAsAdmin("pool", "create", "images-arm64", "--worker-cap", "arm.cap", "--teams=false")
	w.Must(os.Remove(w.Path("ci.cap")))
	w.RunAsAdmin("client", "add", "images", "--file", "ci.cap") // with the keys of all pools
	for name, capability := range map[string]string{pool: "worker.cap", "images": "images.cap", "images-arm64": "arm.cap"} {
		w.StartHostWorker(nil, name, w.Path(capability), "--pool", name, "--docker", "buildkit", "--buildkit-addr", daemon.Addr,
			"--buildkit-root", daemon.Root(), "--dockerfile-min-free", "0", "--allow-push", registry+"/team", "--allow-sandbox")
		w.WaitForWorker(name, name)
	}
	findImage := func(repository, architecture string) (v1.Image, error) {
		ref, err := name.ParseReference(registry + "/team/" + repository)
		w.Must(err)
		return remote.Image(ref, remote.WithPlatform(v1.Platform{OS: "linux", Architecture: architecture}))
	}
	checkImage := func(repository, architecture, wantDigest string) {
		t.Helper()
		for _, tag := range []string{":1", ":latest"} {
			image, err := findImage(repository+tag, architecture)
			w.Must(err)
			config, err := image.ConfigFile()
			w.Must(err)
			digest, _ := image.Digest()
			if digest.String() != wantDigest || !maps.Equal(config.Config.Labels, map[string]string{"a": `1, "$2"`, "b": ""}) {
				t.Errorf("%s%s is %s with %q, want %s", repository, tag, digest, config.Config.Labels, wantDigest)
			}
		}
	}
	w.commit(map[string]string{"Dockerfile": "FROM scratch\nCOPY Makefile /\n"})
	checkImage("plain", "amd64", w.runRecipe("github-image.yml", registry+"/team/plain", buildx, 2, 0))
	checkImage("merged", "arm64", w.runRecipe("github-image-platforms.yml", registry+"/team/merged", buildx, 3, 0))
	_, err := findImage("merged:1", "amd64")
	w.Must(err)

	w.commit(map[string]string{"Dockerfile": "FROM busybox\nCOPY Makefile /\n", "test.sh": "test -e /missing"})
	w.runRecipe("github-image-tested.yml", registry+"/team/tested", buildx, 2, 1)
	if _, err := findImage("tested:latest", "amd64"); err == nil {
		t.Error("an image that has failed its test is published")
	}
	w.commitTest("test -e /Makefile")
	checkImage("tested", "amd64", w.runRecipe("github-image-tested.yml", registry+"/team/tested", buildx, 3, 0))
	w.newRunner().checkScript(`weir run --ci auto --detach --dockerfile Dockerfile --push "" --label org.opencontainers.image.title=a`,
		0, "--push is empty", "use --image-label")
	w.newRunner().checkScript("weir run --ci auto --detach --dockerfile Dockerfile --image-label 'description=two\nlines'", 0, `"lines" has no "="`)
}
