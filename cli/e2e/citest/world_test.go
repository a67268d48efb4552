//go:build linux

package citest

import (
	"crypto/sha256"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weirbuild/weir/cli/internal/local"
	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

func TestMain(m *testing.M) { os.Exit(weirtest.Main(m)) }

const (
	examplesDir = "../../../examples/ci/"
	pool        = "linux" // as in the example of a project file
)

// world is a cluster with one pool, a release of the binary, and a project on a code host.
type world struct {
	weirtest.Fixture
	settings  []string // the variables that say where to download weir
	serverURL string
	source    string // the working tree from which commits are pushed
}

// newWorld starts a world with one worker.
func newWorld(t *testing.T) *world {
	t.Helper()
	w := newWorldWithoutWorker(t, local.Config{Nodes: 1})
	w.startWorker("w1")
	return w
}

func newWorldWithoutWorker(t *testing.T, c local.Config) *world {
	t.Helper()
	testenv.Need(t, "make", "make")
	testenv.Need(t, "curl", "curl")
	w := &world{Fixture: weirtest.Start(t, c)}
	w.RunAsAdmin("pool", "create", pool, "--worker-cap", "worker.cap", "--lease-ttl", "2m")
	w.RunAsAdmin("client", "add", "ci", "--file", "ci.cap")
	w.packRelease()

	server := httptest.NewServer(weirtest.GitHandler(t, w.Dir))
	t.Cleanup(server.Close)
	w.serverURL, w.source = server.URL, w.Path("source")
	weirtest.RunGit(t, w.Dir, "init", "-q", "--bare", "-b", "main", "team/app.git")
	weirtest.RunGit(t, w.Dir, "init", "-q", "-b", "main", "source")
	w.commit(map[string]string{
		".weir.yaml": readExample(t, "weir.yaml"), "Makefile": "all test deploy:\n\t@sh -e $@.sh\n", "test.sh": "",
	})
	return w
}

func (w *world) startWorker(name string) *local.Process {
	w.Helper()
	p := w.StartHostWorker(nil, name, w.Path("worker.cap"), "--pool", pool, "--slots", "1", "--label", "name="+name)
	w.WaitForWorker(pool, name)
	return p
}

// packRelease packs a link to the binary under test as a release.
func (w *world) packRelease() {
	const name = "weir_9.9_linux_amd64"
	w.Must(os.Mkdir(w.Path(name), 0o755))
	w.Must(os.Symlink(weirtest.Program(w.TB), w.Path(name, "weir")))
	weirtest.MustRun(w.TB, exec.Command("tar", "-czf", w.Path(name+".tar.gz"), "-C", w.Dir, name))
	sum := sha256.Sum256([]byte(readFile(w.TB, w.Path(name+".tar.gz"))))
	w.settings = []string{"WEIR_VERSION=9.9", "WEIR_URL=file://" + w.Dir, fmt.Sprintf("WEIR_SHA256=%x", sum)}
}

func (w *world) repositoryURL() string { return w.serverURL + "/team/app.git" }

func (w *world) runGit(args ...string) string {
	w.Helper()
	return weirtest.RunGit(w.TB, w.source, args...)
}

// commit pushes a commit with these files to the current branch, and returns its hash.
func (w *world) commit(files map[string]string) string {
	w.Helper()
	for name, text := range files {
		writeFile(w.TB, filepath.Join(w.source, name), text)
	}
	w.runGit("add", ".")
	w.runGit("commit", "-q", "--allow-empty", "-m", "change")
	w.runGit("push", "-q", w.Path("team/app.git"), "HEAD")
	return w.runGit("rev-parse", "HEAD")
}

// commitTest pushes a commit in which make test runs the script.
func (w *world) commitTest(script string) string {
	w.Helper()
	return w.commit(map[string]string{"test.sh": script})
}

func readFile(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	testenv.Must(t, err)
	return string(text)
}

func readExample(t testing.TB, name string) string {
	t.Helper()
	return readFile(t, examplesDir+name)
}

func writeFile(t testing.TB, name, text string) {
	t.Helper()
	testenv.Must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	testenv.Must(t, os.WriteFile(name, []byte(text), 0o644))
}
