//go:build linux

package git

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
	"github.com/weirbuild/weir/workerd/supervise"
)

const nobody = 65534

// fixture is a Source plus a directory for its checkouts.
type fixture struct {
	*Source
	work   string
	client Client
	count  atomic.Int64
	bare   bool // sets Request.Bare for every checkout
	tags   bool // sets Request.Tags, which costs eight more processes for each checkout

	noSubmodules bool
	lfsRule      LFSRule
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	return newLimitedFixture(t, 0)
}

func newLimitedFixture(t *testing.T, limit int64) *fixture {
	t.Helper()
	return newConfiguredFixture(t, Config{Limit: limit})
}

func newConfiguredFixture(t *testing.T, c Config) *fixture {
	t.Helper()
	base := t.TempDir()
	for _, dir := range []string{base, filepath.Dir(base)} {
		testenv.Must(t, os.Chmod(dir, 0o711))
	}
	c.Dir, c.Runner, c.Outage = filepath.Join(base, "clones"), runner, outage.Waiter{Limit: time.Millisecond}
	if os.Geteuid() == 0 {
		c.JobUser = &supervise.User{Name: "nobody", UID: nobody, GID: nobody}
	}
	s, err := New(t.Context(), c)
	testenv.Must(t, err)
	b := &fixture{Source: s, work: filepath.Join(base, "work")}
	testenv.Must(t, os.Mkdir(b.work, 0o711))
	return b
}

// checkout does what an executor does, and returns the checkout's directory.
func (b *fixture) checkout(ctx context.Context, url string, commits ...string) (dir, log string, err error) {
	var out bytes.Buffer
	r := Request{URL: url, Commits: commits, Bare: b.bare, Tags: b.tags, NoSubmodules: b.noSubmodules, LFS: b.lfsRule, Client: b.client}
	attempt := filepath.Join(b.work, fmt.Sprint(b.count.Add(1)))
	dir = filepath.Join(attempt, "checkout")
	if err := os.Mkdir(attempt, 0o700); err != nil {
		return "", "", err
	}
	if err := b.Prepare(ctx, r, dir, &out); err != nil {
		return dir, out.String(), err
	}
	err = filepath.WalkDir(attempt, func(path string, _ fs.DirEntry, err error) error {
		if b.jobUser == nil || err != nil {
			return err
		}
		return os.Lchown(path, nobody, nobody)
	})
	if err == nil {
		err = b.Checkout(ctx, r, Place{Dir: dir, Home: attempt, Hide: []string{b.work}, Keep: attempt}, &out)
	}
	return dir, out.String(), err
}

func (b *fixture) mustCheckout(t *testing.T, url string, commits ...string) (dir, log string) {
	t.Helper()
	dir, log, err := b.checkout(t.Context(), url, commits...)
	if err != nil {
		t.Fatalf("check out %s of %s: %v\n%s", commits, url, err, log)
	}
	return dir, log
}

func wantFile(t *testing.T, dir, name, content string) {
	t.Helper()
	got, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil || string(got) != content {
		t.Errorf("%s: %q, %v; want %q", name, got, err, content)
	}
}

// wantFailure checks that err is a *jobfault.Failure whose message contains the words.
func wantFailure(t *testing.T, err error, words ...string) {
	t.Helper()
	if _, ok := errors.AsType[*jobfault.Failure](err); !ok {
		t.Fatalf("got %v, want a Failure", err)
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q does not say %q", err, w)
		}
	}
}

func head(t *testing.T, dir string) string {
	t.Helper()
	out, err := exec.Command("git", "-c", "safe.directory=*", "-C", dir, "rev-parse", "HEAD").Output()
	testenv.Must(t, err)
	return strings.TrimSpace(string(out))
}

func TestFetchSkipsCachedCommits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	first := r.commitAndPush("file", "one")
	second := r.commitAndPush("file", "two", "dir/other", "x")
	for i := range 3 {
		dir, log := b.mustCheckout(t, r.url, second)
		wantFile(t, dir, "file", "two")
		wantFile(t, dir, "dir/other", "x")
		if got := head(t, dir); got != second {
			t.Errorf("HEAD is %s, want %s", got, second)
		}
		if fetched := strings.Contains(log, "Fetching"); fetched != (i == 0) {
			t.Errorf("checkout %d: log %q", i, log)
		}
	}
	before := s.fetches.Load()
	// This commit is an ancestor of the one fetched before, so it is already in the cache.
	dir, _ := b.mustCheckout(t, r.url, first)
	wantFile(t, dir, "file", "one")
	if s.fetches.Load() != before {
		t.Error("fetched what was there")
	}
	third := r.commitAndPush("file", "three")
	dir, _ = b.mustCheckout(t, r.url, third)
	wantFile(t, dir, "file", "three")
}

func TestFetchByHashFallsBackToAllRefs(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, newest := range []bool{true, false} {
		t.Run(fmt.Sprintf("protocol 2 is %v", newest), func(t *testing.T) {
			s, b := newServer(t), newFixture(t)
			s.newest.Store(newest)
			r := s.repo(t, "project")
			hidden := r.commitAndPush("file", "below a branch")
			r.commitAndPush("file", "tip")
			r.git("checkout", "--quiet", "--detach")
			proposed := r.commit("file", "proposed")
			r.push("refs/merge-requests/7/head")
			for commit, content := range map[string]string{hidden: "below a branch", proposed: "proposed"} {
				dir, _ := b.mustCheckout(t, r.url, commit)
				wantFile(t, dir, "file", content)
			}
			absent := strings.Repeat("d", 40)
			_, _, err := b.checkout(t.Context(), r.url, absent)
			wantFailure(t, err, absent, r.url, "does not exist")
		})
	}
}

func TestMergeOntoFirstCommit(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	base := r.commitAndPush("a", "1\n", "b", "1\n")
	main := r.commitAndPush("a", "2\n")
	r.git("checkout", "--quiet", "-b", "topic", base)
	topic := r.commit("b", "2\n")
	r.push("refs/heads/topic")
	r.git("checkout", "--quiet", "-b", "clash", base)
	clash := r.commit("a", "3\n", "with blank", "x")
	r.push("refs/heads/clash")
	r.git("checkout", "--quiet", "--orphan", "other")
	unrelated := r.commit("z", "z\n")
	r.push("refs/heads/other")

	dir, log := b.mustCheckout(t, r.url, main, topic, base)
	wantFile(t, dir, "a", "2\n")
	wantFile(t, dir, "b", "2\n")
	if !strings.Contains(log, "Merging "+topic) {
		t.Errorf("log %q", log)
	}
	again, _ := b.mustCheckout(t, r.url, strings.ToUpper(main), strings.ToUpper(topic), base)
	if head(t, dir) != head(t, again) {
		t.Error("the same merge has two hashes")
	}
	_, _, err := b.checkout(t.Context(), r.url, main, topic, clash)
	wantFailure(t, err, clash, main, "conflict in a;")
	_, _, err = b.checkout(t.Context(), r.url, main, unrelated)
	wantFailure(t, err, "unrelated histories")
}

func TestCheckoutIsPrivate(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "one")
	dir, _ := b.mustCheckout(t, r.url, commit)
	info, err := os.Stat(b.dir)
	if err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("the clone cache: %v, %v", info.Mode(), err)
	}
	if _, err := os.Stat(filepath.Join(dir, ".git", "objects", "info", "alternates")); err == nil {
		t.Error("the checkout borrows objects")
	}
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		if !d.IsDir() && stat.Nlink != 1 {
			t.Errorf("%s has %d links", path, stat.Nlink)
		}
		if b.jobUser != nil && stat.Uid != nobody {
			t.Errorf("%s belongs to user %d", path, stat.Uid)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	if hooks, _ := filepath.Glob(filepath.Join(dir, ".git", "hooks", "*")); len(hooks) > 0 {
		t.Errorf("hooks: %v", hooks)
	}
}

// Checkouts may be on another disk than the clones.
func TestCheckoutOnAnotherDisk(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	work, err := os.MkdirTemp("/dev/shm", "weir-test-")
	if err != nil {
		testenv.Missing(t, "a second file system: "+err.Error())
	}
	t.Cleanup(func() { os.RemoveAll(work) })
	testenv.Must(t, os.Chmod(work, 0o711))
	b.work = work
	dir, _ := b.mustCheckout(t, r.url, r.commitAndPush("file", "one"))
	wantFile(t, dir, "file", "one")
}

func TestFailureClassification(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	b.tags = true
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	_, _, err := b.checkout(t.Context(), s.URL+"/no-such.git", commit)
	wantFailure(t, err, "no-such.git", "not found")
	_, _, err = b.checkout(t.Context(), "http://user:hunter2@"+strings.TrimPrefix(s.URL, "http://")+"/project.git", commit)
	wantFailure(t, err, "password")
	if strings.Contains(err.Error(), "hunter2") {
		t.Errorf("%q repeats the password", err)
	}
	for name, answer := range map[string]int{"server error": 500, "bad gateway": 502, "too many": 429} {
		handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(answer) })
		s.before.Store(&handler)
		_, _, err := b.checkout(t.Context(), r.url, commit)
		if away, ok := errors.AsType[*outage.Error](err); !ok || away.Service != "git server "+strings.TrimPrefix(s.URL, "http://") {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, answer := range map[string]int{"unauthorized": 401, "forbidden": 403, "not found": 404} {
		handler := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(answer) })
		s.before.Store(&handler)
		_, _, err := b.checkout(t.Context(), r.url, commit)
		if _, ok := errors.AsType[*jobfault.Failure](err); !ok {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.before.Store(nil)
	b.mustCheckout(t, r.url, commit)
	later := r.commitAndPush("file", "y")
	s.Close()
	_, log, err := b.checkout(t.Context(), r.url, later)
	if _, away := errors.AsType[*outage.Error](err); !away {
		t.Errorf("a server that is down: %v; log %q", err, log)
	}
	_, _, err = b.checkout(t.Context(), r.url, commit)
	if _, away := errors.AsType[*outage.Error](err); !away {
		t.Errorf("a job that would see old branches and tags: %v", err)
	}
	b.tags = false
	b.mustCheckout(t, r.url, commit) // A commit that is already cached needs no server.
}

func TestConcurrentCheckoutsFetchOnce(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	var group errgroup.Group
	for range 6 {
		group.Go(func() error {
			dir, log, err := b.checkout(t.Context(), r.url, commit)
			if err != nil {
				return fmt.Errorf("%w; log %q", err, log)
			}
			_, err = os.Stat(filepath.Join(dir, "file"))
			return err
		})
	}
	if err := group.Wait(); err != nil {
		t.Error(err)
	}
	dir, log := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "file", "x")
	if strings.Contains(log, "Fetching") {
		t.Errorf("fetched again: %q", log)
	}
	if n := s.fetches.Load(); n > 2 { // One fetch takes two requests in git's protocol version 2.
		t.Errorf("%d requests for one commit", n)
	}
}
