//go:build linux

package processtest

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/weirbuild/weir/cli/internal/local/weirtest"
	"github.com/weirbuild/weir/internal/testenv"
)

// repository is a git repository whose server can be started and stopped.
type repository struct {
	w       *world
	dir     string
	address string
	commit  string
	guard   func(http.Handler) http.Handler // wraps the server's handler; if nil, anybody may fetch
}

func newRepository(w *world) *repository {
	w.t.Helper()
	r := &repository{w: w, dir: w.Path("repository"), address: freePort(w)}
	w.Must(os.Mkdir(r.dir, 0o755))
	r.git("init", "--quiet")
	r.commit = r.write("hello from git\n")
	return r
}

// nextCommit makes another commit.
func (r *repository) nextCommit() string { return r.write("hello again\n") }

func (r *repository) write(text string) string {
	r.w.t.Helper()
	r.w.Must(os.WriteFile(filepath.Join(r.dir, "README"), []byte(text), 0o644))
	r.git("add", ".")
	r.git("commit", "--quiet", "-m", text)
	return r.git("rev-parse", "HEAD")
}

func (r *repository) git(args ...string) string {
	r.w.t.Helper()
	return weirtest.RunGit(r.w.t, r.dir, args...)
}

func (r *repository) url() string { return "http://" + r.address + "/.git" }

// serve serves the repository until the returned function is called.
func (r *repository) serve() (stop func()) {
	r.w.t.Helper()
	l, err := net.Listen("tcp", r.address)
	r.w.Must(err)
	handler := weirtest.GitHandler(r.w.t, r.dir)
	if r.guard != nil {
		handler = r.guard(handler)
	}
	server := &http.Server{ReadHeaderTimeout: 10 * time.Second, Handler: handler}
	served := make(chan struct{})
	go func() { // ends when stop is called
		defer close(served)
		_ = server.Serve(l) // always ends with an error
	}()
	return func() {
		r.w.t.Helper()
		r.w.Must(server.Close())
		testenv.Receive(r.w.t, served)
	}
}
