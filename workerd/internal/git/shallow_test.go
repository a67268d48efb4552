//go:build linux

package git

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// countBytesSent makes a server count what it sends.
func (s *server) countBytesSent() *atomic.Int64 {
	var sent atomic.Int64
	count := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.answer(counter{w, &sent}, r) })
	s.before.Store(&count)
	return &sent
}

type counter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (c counter) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return c.ResponseWriter.Write(p)
}

// longHistory creates a repository of 30 commits, each of which replaces a file of a few kilobytes.
// It returns the repository and its last two commits.
func longHistory(t *testing.T, s *server) (r *repo, before, last string) {
	t.Helper()
	r = s.repo(t, "long")
	var commits bytes.Buffer
	for i := range 30 {
		b := make([]byte, 10_000)
		_, _ = rand.Read(b) // never fails
		fmt.Fprintf(&commits, "commit refs/heads/main\ncommitter a <a@b> %d +0000\ndata 4\nnext\n", 1e9+i)
		fmt.Fprintf(&commits, "M 100644 inline file\ndata %d\n%x\nM 100644 inline number\ndata 2\n%02d\n", 2*len(b), b, i)
	}
	r.gitWithInput(&commits, "--git-dir="+r.bare, "-c", "fastimport.unpackLimit=0", "fast-import", "--quiet")
	last = r.git("--git-dir="+r.bare, "rev-parse", "main")
	r.git("reset", "--quiet", "--hard", last)
	return r, r.git("rev-parse", "HEAD~"), last
}

func gitOutput(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command("git", append([]string{"-c", "safe.directory=*", "-C", dir}, args...)...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("git %q: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// A job that needs no history fetches only a fraction of it. A later job that needs the history gets
// all of it.
func TestShallowFetchSkipsHistory(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const names = 500 // bytes allowed for the list of tags, which is requested each time
	s := newServer(t)
	r, before, last := longHistory(t, s)
	sent := s.countBytesSent()
	b := newFixture(t)
	b.bare, b.tags = true, true
	dir, _ := b.mustCheckout(t, r.url, before)
	wantFile(t, dir, "number", "28")
	alone := sent.Swap(0)
	if n := gitOutput(t, dir, "rev-list", "--count", "HEAD"); n != "1" {
		t.Errorf("the checkout has %s commits", n)
	}
	gitOutput(t, dir, "fsck", "--strict")
	dir, _ = b.mustCheckout(t, r.url, last)
	wantFile(t, dir, "number", "29")
	next := sent.Swap(0)
	b.mustCheckout(t, r.url, before)
	if sent.Load() > names {
		t.Errorf("%d bytes for a commit that was fetched before", sent.Load())
	}

	b.bare = false
	dir, _ = b.mustCheckout(t, r.url, last)
	if n := gitOutput(t, dir, "rev-list", "--count", "HEAD"); n != "30" {
		t.Errorf("the checkout of a job that sees its history has %s commits", n)
	}
	whole := sent.Swap(0)
	t.Logf("a commit alone: %d bytes; the next one: %d; the whole history: %d", alone, next, whole)
	if alone > whole/8 || next > whole/8 {
		t.Errorf("a commit alone took %d bytes, the next one %d, the whole history %d", alone, next, whole)
	}
	b.bare = true
	b.mustCheckout(t, r.url, before)
	if sent.Load() > names {
		t.Errorf("%d bytes for a commit that the whole clone has", sent.Load())
	}
}

// If a server only serves branch tips, the full history is fetched.
func TestShallowFetchFallsBackToFullHistory(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s := newServer(t)
	r, before, _ := longHistory(t, s)
	s.newest.Store(false)
	b := newFixture(t)
	b.bare = true
	dir, _ := b.mustCheckout(t, r.url, before)
	wantFile(t, dir, "number", "28")
	_, _, err := b.checkout(t.Context(), r.url, strings.Repeat("0", 40))
	wantFailure(t, err, "does not exist")
}

// A merge needs the history that its commits have in common.
func TestMergeFetchesHistory(t *testing.T) {
	s := newServer(t)
	r, _, last := longHistory(t, s)
	r.git("checkout", "--quiet", "-b", "side", last+"~3")
	side := r.commit("other", "from the side")
	r.push("refs/heads/side")
	b := newFixture(t)
	b.bare = true
	dir, _ := b.mustCheckout(t, r.url, last, side)
	wantFile(t, dir, "number", "29")
	wantFile(t, dir, "other", "from the side")
}

// serveShallow makes the server serve a repository with the end of its history only, as
// a CI system's own clone has it.
func (r *repo) serveShallow(depth string) {
	r.t.Helper()
	work, whole := r.work, r.bare
	served := filepath.Join(filepath.Dir(whole), "shallow.git")
	testenv.Must(r.t, os.RemoveAll(served))
	r.work = r.t.TempDir()
	r.git("--git-dir="+whole, "clone", "--quiet", "--bare", "--no-single-branch", "--depth="+depth, "file://"+whole, served)
	r.work, r.url = work, strings.TrimSuffix(r.url, filepath.Base(r.url))+"shallow.git"
}

// A server that is a shallow clone can be built from, with the history that it has.
func TestFetchFromShallowServer(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, newest := range []bool{true, false} {
		for _, bare := range []bool{false, true} {
			if bare && !newest {
				continue // this server sends the whole history, as in the case without bare
			}
			t.Run(fmt.Sprintf("protocol 2 is %v, bare is %v", newest, bare), func(t *testing.T) {
				s, b := newServer(t), newFixture(t)
				r, _, last := longHistory(t, s)
				s.newest.Store(newest)
				b.bare, b.tags = bare, !bare
				history := func(commit, want string) {
					t.Helper()
					dir, _ := b.mustCheckout(t, r.url, commit)
					if n := gitOutput(t, dir, "rev-list", "--count", "HEAD"); n != want && !bare {
						t.Errorf("the checkout has %s commits, want %s", n, want)
					}
					gitOutput(t, dir, "fsck", "--strict")
				}
				r.serveShallow("1")
				history(last, "1")
				history(last, "1") // from the cache
				next := r.commitAndPush("file", "next")
				r.serveShallow("3")
				history(next, "3")
				history(last, "2")
				latest := r.commitAndPush("file", "latest")
				r.serveShallow("1000")
				history(latest, "32")
				history(last, "30")
				history(next, "31")
			})
		}
	}
}

// A merge fails while the common history is missing, and succeeds once the server has it.
func TestMergeFromShallowServer(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r, _, last := longHistory(t, s)
	r.git("checkout", "--quiet", "-b", "side", last+"~3")
	side := r.commit("other", "from the side")
	r.push("refs/heads/side")
	r.serveShallow("2")
	for _, b.bare = range []bool{false, true} {
		_, _, err := b.checkout(t.Context(), r.url, last, side)
		wantFailure(t, err, "shallow clone without their common history", "--unshallow")
	}
	r.serveShallow("10")
	dir, _ := b.mustCheckout(t, r.url, last, side)
	wantFile(t, dir, "number", "29")
	wantFile(t, dir, "other", "from the side")
}
