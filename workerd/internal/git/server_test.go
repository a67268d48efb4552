//go:build linux

package git

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/supervise"
)

// runner runs the commands of all tests.
var runner *supervise.Runner

func TestMain(m *testing.M) {
	supervise.Main()
	flag.Parse()
	var err error
	if testenv.IsPackageShrunk() {
		runner = &supervise.Runner{Mode: supervise.Subreaper} // it makes no namespaces
	} else if runner, err = supervise.New(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	runner.Close()
	os.Exit(code)
}

// server serves bare repositories over HTTP with git's own program.
type server struct {
	*httptest.Server
	root    string
	fetches atomic.Int64
	newest  atomic.Bool // speak protocol 2, which serves any commit by its hash
	// sees each request first; if it writes a header, git does not get the request
	before atomic.Pointer[http.HandlerFunc]
}

func newServer(t *testing.T) *server {
	t.Helper()
	s := &server{root: t.TempDir()}
	s.newest.Store(true)
	s.Server = httptest.NewServer(http.HandlerFunc(s.serve))
	t.Cleanup(s.Close)
	return s
}

func (s *server) serve(w http.ResponseWriter, r *http.Request) {
	if strings.HasSuffix(r.URL.Path, "/git-upload-pack") {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !bytes.Contains(body, []byte("command=ls-refs")) { // ls-refs only lists refs, and is not a fetch
			s.fetches.Add(1)
		}
	}
	if before := s.before.Load(); before != nil {
		(*before)(w, r)
		return
	}
	s.answer(w, r)
}

// answer serves a request with git http-backend.
func (s *server) answer(w http.ResponseWriter, r *http.Request) {
	env := []string{"GIT_PROJECT_ROOT=" + s.root, "GIT_HTTP_EXPORT_ALL=1", "GIT_CONFIG_NOSYSTEM=1", "HOME=/nonexistent"}
	if s.newest.Load() {
		env = append(env, "GIT_PROTOCOL="+r.Header.Get("Git-Protocol"))
	} else {
		r.Header.Del("Git-Protocol")
	}
	programs, err := gitPrograms()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	(&cgi.Handler{Path: filepath.Join(programs, "git-http-backend"), Env: env, Stderr: io.Discard}).ServeHTTP(w, r)
}

// gitPrograms is where git keeps its programs.
var gitPrograms = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("git", "--exec-path").Output()
	return strings.TrimSpace(string(out)), err
})

// repo is a bare repository on the server, with a worktree for making commits. The worktree stores
// its objects directly in the bare repository, so a push only has to set a ref.
type repo struct {
	t               *testing.T
	url, work, bare string
}

func (s *server) repo(t *testing.T, name string) *repo {
	t.Helper()
	r := &repo{t: t, url: s.URL + "/" + name + ".git", work: t.TempDir(), bare: filepath.Join(s.root, name+".git")}
	r.git("init", "--quiet", "--bare", "--template=", "--initial-branch=main", r.bare)
	r.git("init", "--quiet", "--template=", "--initial-branch=main", ".")
	return r
}

func (r *repo) git(args ...string) string {
	r.t.Helper()
	return r.gitWithInput(nil, args...)
}

// gitWithInput runs git with an input.
func (r *repo) gitWithInput(input io.Reader, args ...string) string {
	r.t.Helper()
	cmd := exec.Command("git", args...)
	cmd.Stdin = input
	cmd.Dir = r.work
	cmd.Env = append(os.Environ(), "GIT_CONFIG_NOSYSTEM=1", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=a", "GIT_AUTHOR_EMAIL=a@b",
		"GIT_COMMITTER_NAME=a", "GIT_COMMITTER_EMAIL=a@b", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=maintenance.auto", "GIT_CONFIG_VALUE_0=false")
	if args[0] != "init" && !strings.HasPrefix(args[0], "--git-dir=") {
		cmd.Env = append(cmd.Env, "GIT_OBJECT_DIRECTORY="+filepath.Join(r.bare, "objects"))
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commit commits files (name, content, name, content...) and returns the hash.
func (r *repo) commit(files ...string) string {
	r.t.Helper()
	for i := 0; i < len(files); i += 2 {
		file := filepath.Join(r.work, files[i])
		testenv.Must(r.t, os.MkdirAll(filepath.Dir(file), 0o755))
		testenv.Must(r.t, os.WriteFile(file, []byte(files[i+1]), 0o644))
	}
	r.git("add", "--all", ".")
	r.git("commit", "--quiet", "--allow-empty", "--message", fmt.Sprintf("change %.200q", files))
	return r.head()
}

// head returns the worktree's current commit. It reads the refs as files, since starting git would
// take longer than the work itself.
func (r *repo) head() string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.work, ".git", "HEAD"))
	if ref, on := strings.CutPrefix(string(text), "ref: "); on && err == nil {
		text, err = os.ReadFile(filepath.Join(r.work, ".git", strings.TrimSpace(ref)))
	}
	testenv.Must(r.t, err)
	return strings.TrimSpace(string(text))
}

func (r *repo) push(ref string) {
	r.t.Helper()
	file := filepath.Join(r.bare, ref)
	testenv.Must(r.t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(r.head()+"\n"), 0o644)))
}

// commitAndPush commits files on the main branch and publishes them.
func (r *repo) commitAndPush(files ...string) string {
	r.t.Helper()
	hash := r.commit(files...)
	r.push("refs/heads/main")
	return hash
}
