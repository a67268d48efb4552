//go:build linux

package git

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
	"github.com/weirbuild/weir/workerd/internal/attempt/outage"
)

func TestSubmodulesRecursively(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	inner, outer, r := s.repo(t, "inner"), s.repo(t, "outer"), s.repo(t, "project")
	innerHash := inner.commitAndPush("file", "inner")
	addSubmodule(outer, "deep", inner.url, innerHash)
	outerHash := outer.commitAndPush("file", "outer")
	addSubmodule(r, "lib", "../outer.git", outerHash) // relative to the repository's own address
	commit := r.commitAndPush("file", "project")
	dir, _ := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "file", "project")
	wantFile(t, dir, "lib/file", "outer")
	wantFile(t, dir, "lib/deep/file", "inner")
}

// addSubmodule writes what git submodule add would write, whatever the address is.
func addSubmodule(r *repo, path, url, hash string) {
	r.t.Helper()
	config := fmt.Sprintf("[submodule %q]\n\tpath = %s\n\turl = %s\n", path, path, url)
	testenv.Must(r.t, os.WriteFile(filepath.Join(r.work, ".gitmodules"), []byte(config), 0o644))
	testenv.Must(r.t, os.MkdirAll(filepath.Join(r.work, path), 0o755))
	r.git("add", ".gitmodules")
	r.git("update-index", "--add", "--cacheinfo", "160000,"+hash+","+path)
	r.git("commit", "--quiet", "--message", "add submodule")
}

func TestSubmodulesMissing(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	sub.commitAndPush("file", "x")
	addSubmodule(r, "lib", sub.url, strings.Repeat("e", 40))
	r.push("refs/heads/main")
	_, _, err := b.checkout(t.Context(), r.url, r.head())
	wantFailure(t, err, "submodule lib: commit eee", "does not exist", "--no-submodules")

	addSubmodule(r, "lib", "http://127.0.0.1:1/nothing.git", strings.Repeat("e", 40))
	r.push("refs/heads/main")
	_, _, err = b.checkout(t.Context(), r.url, r.head())
	if _, isFailure := errors.AsType[*jobfault.Failure](err); err == nil || isFailure {
		t.Errorf("a submodule's server that is down: %v", err)
	}
}

func TestNoSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	addSubmodule(r, "lib", sub.url, sub.commitAndPush("file", "sub"))
	sound := r.commitAndPush("file", "project")
	addSubmodule(r, "lib", sub.url, strings.Repeat("e", 40))
	r.push("refs/heads/main")
	broken := r.head()

	b.noSubmodules = true
	for _, commits := range [][]string{{sound}, {broken}, {sound, broken}} {
		dir, _ := b.mustCheckout(t, r.url, commits...)
		wantFile(t, dir, "file", "project")
		if entries, err := os.ReadDir(filepath.Join(dir, "lib")); err != nil || len(entries) > 0 {
			t.Errorf("the submodule's directory of %s has %v (%v)", commits, entries, err)
		}
	}

	fingerprint := func(commit string, noSubmodules bool) string {
		request := Request{URL: r.url, Commits: []string{commit}, Bare: true, NoSubmodules: noSubmodules}
		sums, err := b.Fingerprint(t.Context(), request, []Selection{{Path: "."}}, io.Discard)
		testenv.Must(t, err)
		return strings.Join(sums.Selections, "")
	}
	if fingerprint(sound, true) == fingerprint(sound, false) {
		t.Error("checkouts with and without submodules have the same fingerprint")
	}
	if fingerprint(broken, true) == "" {
		t.Error("the fingerprint needs a submodule that the job leaves out")
	}
}

func TestHostileSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	victim := r.commitAndPush("file", "x")
	open := t.TempDir() // Anybody may write to this directory, so only git's own checks protect it.
	for _, dir := range []string{open, filepath.Dir(open)} {
		testenv.Must(t, os.Chmod(dir, 0o777))
	}
	touched := filepath.Join(open, "touched")
	cases := map[string]struct{ url, says string }{
		"ext":         {"ext::touch% " + touched, "not of the form"},
		"ext, plain":  {"ext::touch", "not of the form"},
		"file":        {"file://" + filepath.Join(s.root, "project.git"), "not of the form"},
		"path":        {filepath.Join(s.root, "project.git"), "not of the form"},
		"upload pack": {"--upload-pack=touch", "not of the form"},
		"ssh option":  {"ssh://-oProxyCommand=touch%20" + touched + "/x", "not of the form"},
		"ssh, short":  {"-oProxyCommand=touch:x", "not of the form"},
		"fd":          {"fd::17/foo", "not of the form"},
		"password":    {strings.Replace(r.url, "http://", "http://u:hunter2@", 1), "carries credentials"},
	}
	commits := map[string]string{}
	for name, c := range cases {
		addSubmodule(r, "lib", c.url, victim)
		commits[name] = r.head()
	}
	b.fetchFailing(t, r)
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			dir, log, err := b.checkout(t.Context(), r.url, commits[name])
			wantFailure(t, err, "submodule lib: ", c.says)
			if strings.Contains(log+err.Error(), "hunter2") {
				t.Errorf("a password is shown: %v, log %q", err, log)
			}
			if _, err := os.Stat(filepath.Join(dir, "lib", "file")); err == nil {
				t.Errorf("the submodule was checked out; log %q", log)
			}
			if _, err := os.Stat(touched); err == nil {
				t.Errorf("its command was run; log %q", log)
			}
		})
	}
}

// A submodule's name and path cannot make git write outside the checkout.
func TestHostileNamesOfSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	hash := sub.commitAndPush("file", "x")
	entry := func(name, path string) string {
		return fmt.Sprintf("[submodule %q]\n\tpath = %s\n\turl = %s\n", name, path, sub.url)
	}
	cases := map[string]struct{ config, says string }{
		"up":          {entry("../../../up", "lib"), "not a valid name for a submodule"},
		"absolute":    {entry("/tmp/x", "lib"), "not a valid name for a submodule"},
		"all":         {entry(".", "lib"), "not a valid name for a submodule"},
		"long":        {entry(strings.Repeat("x", 300), "lib"), "too long"},
		"in another":  {entry("lib", "lib") + entry("lib/hooks", "other"), "inside that of another submodule"},
		"path up":     {entry("lib", "../lib"), "No url found for submodule path 'lib'"},
		"not listed":  {entry("x", "x"), "No url found for submodule path 'lib'"},
		"no config":   {"[submodule", "bad config"},
		"a long text": {entry("lib", strings.Repeat("x", maxText)), "larger than"},
		"many":        {manyModules(sub.url), "at most 1000"},
	}
	addSubmodule(r, "other", sub.url, hash)
	addSubmodule(r, "lib", sub.url, hash)
	commits := map[string]string{}
	for name, c := range cases {
		commits[name] = r.commit(".gitmodules", c.config)
	}
	b.fetchFailing(t, r)
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			_, _, err := b.checkout(t.Context(), r.url, commits[name])
			wantFailure(t, err, c.says)
		})
	}
}

// fetchFailing pushes the current commit of r and checks that its checkout fails. As a side effect,
// it fetches all earlier commits at once, which saves time because a fetch is the slowest part of a
// checkout.
func (b *fixture) fetchFailing(t *testing.T, r *repo) {
	t.Helper()
	r.push("refs/heads/main")
	_, _, err := b.checkout(t.Context(), r.url, r.head())
	wantFailure(t, err)
}

func manyModules(url string) string {
	var b strings.Builder
	for i := range maxModules + 1 {
		fmt.Fprintf(&b, "[submodule \"%d\"]\n\tpath = %d\n\turl = %s\n", i, i, url)
	}
	return b.String()
}

// A few commits that refer to each other several times exceed the limit on submodules.
func TestSubmoduleCountIsLimited(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "x")
	for range maxDepth + 1 {
		addSubmodule(r, "lib", r.url, commit)
		commit = r.head()
	}
	r.push("refs/heads/main")
	_, _, err := b.checkout(t.Context(), r.url, commit)
	wantFailure(t, err, "submodule lib: submodule lib: ", "nested at most 16 deep")
}

// Submodules of a private repository are fetched with the same credentials, and only once. The
// checkout contains no credentials.
func TestPrivateSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	const password = "hunter2-of-git"
	s, b := newServer(t), newFixture(t)
	inner, outer, r := s.repo(t, "inner"), s.repo(t, "outer"), s.repo(t, "project")
	innerOld := inner.commitAndPush("file", "old")
	innerHash := inner.commitAndPush("file", "inner")
	addSubmodule(outer, "deep", "./../inner.git", innerHash)
	addSubmodule(r, "lib", strings.Replace(outer.url, "http://", "http://ann@", 1), outer.commitAndPush("file", "outer"))
	commit := r.commitAndPush("file", "project")
	ask := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if user, pass, _ := req.BasicAuth(); user+":"+pass != "robot:"+password {
			w.Header().Set("WWW-Authenticate", "Basic")
			http.Error(w, "who are you?", http.StatusUnauthorized)
			return
		}
		s.answer(w, req)
	})
	s.before.Store(&ask)
	b.credentials = filepath.Join(t.TempDir(), "credentials")
	testenv.Must(t, os.WriteFile(b.credentials, []byte("http://robot:"+password+"@"+s.Listener.Addr().String()+"\n"), 0o600))
	dir, _ := b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "lib/file", "outer")
	wantFile(t, dir, "lib/deep/file", "inner")
	wantNowhere(t, password, b.dir, b.work)
	if got := gitOutput(t, filepath.Join(dir, "lib", "deep"), "log", "--format=%H"); got != innerHash+"\n"+innerOld {
		t.Errorf("the history of a submodule: %s", got)
	}
	if url := gitOutput(t, filepath.Join(dir, "lib", "deep"), "config", "remote.origin.url"); url != inner.url {
		t.Errorf("the submodule's origin is %s", url)
	}
	if output := gitOutput(t, dir, "submodule", "status", "--recursive") + gitOutput(t, dir, "status", "--porcelain"); strings.ContainsAny(output, "+-U?") {
		t.Errorf("git finds the checkout changed: %s", output)
	}
	before := s.fetches.Load()
	b.mustCheckout(t, r.url, commit)
	if s.fetches.Load() != before {
		t.Error("fetched what was there")
	}
	b.bare = true
	dir, _ = b.mustCheckout(t, r.url, commit)
	wantFile(t, dir, "lib/deep/file", "inner")
}

// wantNowhere checks that no file below the directories roots contains secret.
func wantNowhere(t *testing.T, secret string, roots ...string) {
	t.Helper()
	for _, root := range roots {
		err := filepath.Walk(root, func(path string, info os.FileInfo, err error) error {
			if err != nil || !info.Mode().IsRegular() {
				return err
			}
			text, err := os.ReadFile(path)
			if strings.Contains(string(text), secret) {
				t.Errorf("a password is in %s", path)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}

// A merge may fix, move or drop a submodule, so a submodule commit that only one side needs may be
// missing. A submodule marked as shallow comes without its history.
func TestSubmodulesOfAMerge(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	sub.commitAndPush("file", "old")
	hash := sub.commitAndPush("file", "new")
	addSubmodule(r, "lib", s.URL+"/nosuch.git", hash)
	broken := r.commitAndPush("file", "x")
	r.git("checkout", "--quiet", "-b", "mend")
	addSubmodule(r, "lib", sub.url+"\n\tshallow = true", hash)
	mended := r.commit()
	r.push("refs/heads/mend")
	r.git("checkout", "--quiet", "main")
	later := r.commitAndPush("other", "y")

	_, _, err := b.checkout(t.Context(), r.url, broken)
	wantFailure(t, err, "submodule lib: ", "nosuch.git")
	dir, log := b.mustCheckout(t, r.url, later, mended)
	wantFile(t, dir, "lib/file", "new")
	if !strings.Contains(log, "Leaving out submodule lib, which the merge may not need: ") {
		t.Errorf("log %q", log)
	}
	if n := gitOutput(t, filepath.Join(dir, "lib"), "rev-list", "--count", "HEAD"); n != "1" {
		t.Errorf("%s commits of a submodule without history", n)
	}
	err = b.Prepare(t.Context(), Request{URL: r.url, Commits: []string{later, mended}, NeedsAll: true}, t.TempDir(), io.Discard)
	wantFailure(t, err, "submodule lib: ", "nosuch.git")
	_, log, err = b.checkout(t.Context(), r.url, later, broken)
	wantFailure(t, err, "see above in the log which one could not be fetched")
	if !strings.Contains(log, "nosuch.git") {
		t.Errorf("log %q", log)
	}
}

func TestAddressesOfSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, c := range []struct{ parent, url, want string }{
		{"https://h/org/repo.git", "../other.git", "https://h/org/other.git"},
		{"https://h/org/repo.git/", "./.././../team/other", "https://h/team/other"},
		{"git@h:org/repo.git", "../other.git", "git@h:org/other.git"},
		{"git@h:repo.git", "../other.git", "git@h:other.git"},
		{"git@h:repo.git", "./inner", "git@h:repo.git/inner"},
		{"git@h:org/repo.git", "../../team/other", "git@h:team/other"},
		{"https://h/org/repo", "git@h:/srv/other.git", "git@h:/srv/other.git"},
		{"https://h/org/repo", "git@github.com:org/other.git", "git@github.com:org/other.git"},
		{"https://h/org/repo", "https://ann@h/other", "https://h/other"},
		{"https://h/org/repo", "https://ann:pw@h/other", ""},
		{"https://h/org/repo", "h::x", ""},
		{"https://h/org/repo", "h:-x", ""},
		{"https://h/org/repo", "../../../../x", ""},
	} {
		got, err := submodule{url: c.url}.resolveURL(c.parent)
		if got != c.want || (err == nil) != (c.want != "") {
			t.Errorf("%s of %s: %q, %v; want %q", c.url, c.parent, got, err, c.want)
		}
	}
}

func TestAttemptWaitsOnceForASubmodule(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	b.mustCheckout(t, sub.url, sub.commitAndPush("file", "old")) // a 404 is worth a wait only if the repository has worked
	addSubmodule(r, "lib", sub.url, sub.commitAndPush("file", "one"))
	base := r.commitAndPush("file", "x")
	addSubmodule(r, "lib", sub.url, sub.commitAndPush("file", "two"))
	change := r.commitAndPush("file", "y")
	hide := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if strings.Contains(req.URL.Path, "/sub.git/") {
			http.NotFound(w, req)
			return
		}
		s.answer(w, req)
	})
	s.before.Store(&hide)
	b.outage.Limit = 50 * time.Millisecond
	for _, commits := range [][]string{{base}, {base, change}} {
		ctx := outage.WithWatch(t.Context(), &outage.Watch{OnWait: func(string, bool) {}})
		request := Request{URL: r.url, Commits: commits, Bare: true, NeedsAll: true}
		var log strings.Builder
		found, err := b.Fingerprint(ctx, request, []Selection{{Path: "."}}, &log)
		if err != nil || found.Checkout != "" {
			t.Fatalf("the fingerprint is %q: %v", found.Checkout, err)
		}
		wantFailure(t, b.Prepare(ctx, request, t.TempDir(), &log), "submodule lib: ", "not found")
		if waits := strings.Count(log.String(), "trying again in"); waits != 1 {
			t.Errorf("%d commits: %d waits in the log %q", len(commits), waits, log.String())
		}
	}
}
