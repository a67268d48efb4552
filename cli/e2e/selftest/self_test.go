//go:build linux && !quick

package selftest

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/testsupport/dockertest"
	"github.com/weirbuild/weir/workerd/testsupport/enginetest"
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

// The examples build this project as an OBuilder spec and as a Dockerfile. A second build
// of the commit goes to the worker that has it cached, and its log says so.
func TestBuildsItself(t *testing.T) {
	testenv.ReleaseOnly(t)
	testenv.NeedRoot(t)
	testenv.Need(t, "runc", "runc")
	source := commandOutput(t, "git", "rev-parse", "--show-toplevel")
	images := serveGolang(t)
	daemon := dockertest.StartBuildKit(t, images)
	t.Setenv("PATH", daemon.Bin+":"+os.Getenv("PATH"))
	t.Setenv("GOPROXY", serveModules(t))
	t.Setenv("GOSUMDB", "off")
	c := weirtest.Start(t, local.Config{Profile: "default"})
	c.RunAsAdmin("pool", "create", "linux", "--worker-cap", "worker.cap")
	c.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	url := serveHistory(t, source)
	commit := commandOutput(t, "git", "-C", source, "rev-parse", "HEAD")
	for _, name := range []string{"one", "two"} {
		_, err := c.StartWorker(name, c.Path("worker.cap"), "--pool", "linux", "--slots", "2", "--job-user", "nobody",
			// Require almost no free space. Otherwise, on a full disk, the worker would prune the
			// caches that the test checks.
			"--obuilder-min-free", "1", "--dockerfile-min-free", "1",
			"--allow-obuilder", "--registry-mirror", "docker.io=http://"+images,
			"--docker", "buildkit", "--buildkit-addr", daemon.Addr, "--allow-push", images, "--pass-env", "GOPROXY,GOSUMDB")
		c.Must(err)
	}
	text, err := os.ReadFile(filepath.Join(source, "examples/obuilder/weir.spec"))
	c.Must(err)
	// Use the host's network, because the test's Go module proxy listens on the worker's loopback
	// interface.
	spec := strings.ReplaceAll(string(text), "(network private)", "(network host)")
	specFile := c.Path("weir.spec")
	c.Must(os.WriteFile(specFile, []byte(spec), 0o644))
	const path = "\tpath\tgithub.com/weirbuild/weir/cli/weir\n"
	for _, job := range []struct {
		name, built, cached, replayed string
		args                          []string
	}{
		{"obuilder", "\nweir dev (commit unknown, date unknown)\n---> saved as ",
			"\nweir dev (commit unknown, date unknown)\n---> using ", "", []string{"--obuilder", specFile}},
		{"dockerfile", "\n" + path, "---> cached; its log:\n", path, []string{"--dockerfile", "examples/dockerfile/Dockerfile",
			"--push", images + "/weir:test"}},
	} {
		argv := append([]string{"submit", "--pool", "linux", "--repo", url, "--commit", commit, "--cache-hint", "weir-" + job.name}, job.args...)
		first := weirtest.MustRun(t, c.WeirCommand(c.Path("ci.cap"), argv...))
		second := weirtest.MustRun(t, c.WeirCommand(c.Path("ci.cap"), argv...))
		if _, again, cached := strings.Cut(second, job.cached); !cached || !strings.Contains(first, job.built) || !strings.Contains(again, job.replayed) {
			t.Errorf("%s: the logs are\n%s\nand\n%s", job.name, first, second)
		}
		if a, b := lineWithPrefix(first, "Building on "), lineWithPrefix(second, "Building on "); a != b {
			t.Errorf("%s: first %q, then %q", job.name, a, b)
		}
	}
}

// serveHistory serves a copy of this project's history, and gives its address.
func serveHistory(t *testing.T, source string) (url string) {
	t.Helper()
	dir := t.TempDir()
	commandOutput(t, "git", "clone", "--quiet", "--bare", "--no-local", "--", source, filepath.Join(dir, "weir.git"))
	s := httptest.NewServer(weirtest.GitHandler(t, dir))
	t.Cleanup(s.Close)
	return s.URL + "/weir.git"
}

// lineWithPrefix is the first line of a text that begins with a prefix.
func lineWithPrefix(text, prefix string) string {
	for l := range strings.Lines(text) {
		if strings.HasPrefix(l, prefix) {
			return l
		}
	}
	return ""
}

func commandOutput(t *testing.T, program string, args ...string) string {
	t.Helper()
	return strings.TrimSpace(weirtest.MustRun(t, exec.Command(program, args...)))
}

// serveGolang runs a registry with an image library/golang:1.27, built from Debian and this
// machine's Go. It returns the registry's address.
func serveGolang(t *testing.T) (host string) {
	t.Helper()
	cache, err := os.UserCacheDir()
	testenv.Must(t, err)
	dir := filepath.Join(cache, "weir", "base-bookworm-"+runtime.Version())
	img, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH,
		Config: v1.Config{Env: []string{
			"PATH=/usr/local/go/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
			"GOGC=400", "GOFLAGS='-gcflags=all=-N -l -dwarf=false' -ldflags=-s", // nearly halves the time to compile
		}}})
	testenv.Must(t, err)
	for _, file := range []string{"debian.tar.gz", "go.tar.gz"} {
		path := filepath.Join(dir, file)
		if _, err := os.Stat(path); err != nil {
			testenv.Missing(t, "this test needs a base image, which `make base-image-deps` makes in a minute or two")
		}
		layer, err := tarball.LayerFromFile(path)
		testenv.Must(t, err)
		img, err = mutate.AppendLayers(img, layer)
		testenv.Must(t, err)
	}
	blobs := registry.WithBlobHandler(registry.NewDiskBlobHandler(t.TempDir()))
	return enginetest.ServeImages(t, map[string]v1.Image{"library/golang:1.27": img}, blobs)
}

// serveModules runs a Go module proxy that serves this machine's module cache, and returns its URL.
// The cache has all of this project's dependencies, so the build needs no internet.
func serveModules(t *testing.T) (url string) {
	t.Helper()
	dir := filepath.Join(commandOutput(t, "go", "env", "GOMODCACHE"), "cache", "download")
	s := httptest.NewServer(http.FileServer(http.Dir(dir)))
	t.Cleanup(s.Close)
	return s.URL
}
