//go:build linux

package git

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
	"github.com/weirbuild/weir/workerd/internal/attempt/jobfault"
)

func gitDescribe(t *testing.T, dir string) string {
	t.Helper()
	out, err := exec.Command("git", "-c", "safe.directory=*", "-C", dir, "describe").CombinedOutput()
	if err != nil {
		return fmt.Sprintf("%v: %s", err, out)
	}
	return strings.TrimSpace(string(out))
}

// A checkout has the tags that a fresh git clone would get, whatever the cache has.
func TestTagsAreThoseOfAClone(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	for _, newest := range []bool{true, false} {
		t.Run(fmt.Sprintf("protocol 2 is %v", newest), func(t *testing.T) {
			s, b := newServer(t), newFixture(t)
			b.tags = true
			s.newest.Store(newest)
			r := s.repo(t, "project")
			first := r.commitAndPush("file", "one")
			r.git("checkout", "--quiet", "-b", "release")
			release := r.commit("file", "release")
			r.push("refs/heads/release")
			r.git("checkout", "--quiet", "main")
			second := r.commitAndPush("file", "two")
			tag := func(args ...string) { r.git(append([]string{"--git-dir=" + r.bare, "tag", "--force"}, args...)...) }
			same := func(when string) {
				t.Helper()
				dir, log := b.mustCheckout(t, r.url, second)
				want := gitOutput(t, r.bare, "show-ref", "--tags", "--dereference")
				if got := gitOutput(t, dir, "show-ref", "--tags", "--dereference"); got != want {
					t.Errorf("%s: tags\n%s\nwant\n%s\nlog %s", when, got, want, log)
				}
				gitOutput(t, dir, "fsck", "--strict")
				if log, err := os.ReadFile(filepath.Join(dir, ".git", "logs", "HEAD")); !strings.Contains(string(log), second) {
					t.Errorf("%s: the log of HEAD, which version stamps watch, has %q: %v", when, log, err)
				}
			}
			tag("-a", "-m", "v1.0", "v1.0", first)
			tag("light", release)
			tag("tree", first+"^{tree}")
			same("at first")
			if dir, _ := b.mustCheckout(t, r.url, second); gitDescribe(t, dir) != "v1.0-1-g"+second[:7] {
				t.Errorf("git describe says %q", gitDescribe(t, dir))
			}
			tag("-a", "-m", "v1.1", "v1.1", second)
			same("for a commit that was built before")
			if dir, _ := b.mustCheckout(t, r.url, second); gitDescribe(t, dir) != "v1.1" {
				t.Errorf("git describe says %q", gitDescribe(t, dir))
			}
			tag("-a", "-m", "moved", "v1.0", second)
			r.git("--git-dir="+r.bare, "tag", "-d", "light")
			tag("light/below", release) // this tag needs a directory where the deleted tag's file was
			same("moved and deleted")
			before := s.fetches.Load()
			same("as before")
			if newest && s.fetches.Load() != before {
				t.Error("fetched tags that were there")
			}
		})
	}
}

// A checkout has the branches that git clone gets at this moment. One without history has none,
// whatever the cache has.
func TestBranchesAreThoseOfAClone(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	base := r.commitAndPush("a", "1")
	r.git("--git-dir="+r.bare, "tag", "v1", base)
	r.git("checkout", "--quiet", "-b", "topic")
	topic := r.commit("b", "1")
	r.push("refs/heads/topic")
	r.git("checkout", "--quiet", "main")
	b.mustCheckout(t, r.url, topic) // leaves a clone without branches, as older workers did
	b.tags = true
	compare := func() (dir string) {
		t.Helper()
		dir, _ = b.mustCheckout(t, r.url, topic)
		byHand := t.TempDir()
		gitOutput(t, byHand, "clone", "--quiet", r.url, ".")
		list := []string{"for-each-ref", "--format=%(refname) %(objectname) %(symref) %(upstream)"}
		if got, want := gitOutput(t, dir, list...), gitOutput(t, byHand, list...); got != want {
			t.Errorf("refs\n%s\nwant\n%s", got, want)
		}
		gitOutput(t, dir, "fsck", "--strict")
		return dir
	}
	r.commitAndPush("a", "2")
	if changed := gitOutput(t, compare(), "diff", "--name-only", "origin/main...HEAD"); changed != "b" {
		t.Errorf("git diff origin/main...HEAD lists %q", changed)
	}
	r.commitAndPush("a", "3")
	r.git("--git-dir="+r.bare, "branch", "--move", "topic", `topic/"new"`)
	r.git("--git-dir="+r.bare, "symbolic-ref", "HEAD", `refs/heads/topic/"new"`)
	compare()

	b.bare = true
	dir, _ := b.mustCheckout(t, r.url, topic)
	if refs, n := gitOutput(t, dir, "for-each-ref"), gitOutput(t, dir, "rev-list", "--count", "HEAD"); refs != "" || n != "1" {
		t.Errorf("without history: %s commits and the refs %q", n, refs)
	}
	gitOutput(t, dir, "fsck", "--strict")
}

// A checkout with thousands of tags stores them all in one file.
func TestThousandsOfTags(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.tags = true
	r := s.repo(t, "project")
	commit := r.commitAndPush("file", "one")
	const many = 5000
	tags := make([]ref, many)
	for i := range tags {
		tags[i] = ref{name: fmt.Sprintf("refs/tags/build/%04d", i), hash: commit}
	}
	testenv.Must(t, writePackedRefs(r.bare, tags))
	dir, _ := b.mustCheckout(t, r.url, commit)
	if got := strings.Count(gitOutput(t, dir, "tag", "--list"), "\n") + 1; got != many {
		t.Errorf("%d tags, want %d", got, many)
	}
}

// A checkout without history has only the tags of its commit, as with git clone --depth=1.
func TestTagsWithoutHistory(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.bare, b.tags = true, true
	r := s.repo(t, "project")
	first := r.commitAndPush("file", "one")
	second := r.commitAndPush("file", "two")
	r.git("--git-dir="+r.bare, "tag", "-a", "-m", "x", "v1", first)
	r.git("--git-dir="+r.bare, "tag", "-a", "-m", "x", "v2", second)
	if dir, _ := b.mustCheckout(t, r.url, second); gitOutput(t, dir, "tag", "--list") != "v2" || gitDescribe(t, dir) != "v2" {
		t.Errorf("tags %q", gitOutput(t, dir, "tag", "--list"))
	}
	r.git("--git-dir="+r.bare, "tag", "-d", "v2")
	r.git("--git-dir="+r.bare, "tag", "light", second)
	if dir, _ := b.mustCheckout(t, r.url, second); gitOutput(t, dir, "tag", "--list") != "light" {
		t.Errorf("tags %q", gitOutput(t, dir, "tag", "--list"))
	}
}

// A tag's hash, as git rev-parse prints it, selects the tagged commit.
func TestTagHashResolvesToCommit(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s := newServer(t)
	r := s.repo(t, "project")
	base := r.commitAndPush("a", "1\n", "b", "1\n")
	main := r.commitAndPush("a", "2\n")
	r.git("checkout", "--quiet", "-b", "topic", base)
	topic := r.commit("b", "2\n")
	r.push("refs/heads/topic")
	tag := func(name, what string) string {
		r.git("--git-dir="+r.bare, "tag", "-a", "-m", name, name, what)
		return r.git("--git-dir="+r.bare, "rev-parse", name)
	}
	tags := map[string]string{"tag": tag("v1", main), "tag of a tag": tag("v1-signed", "v1")}
	topicTag := tag("topic-tag", topic)
	nothing := map[string]string{
		"tree":             r.git("rev-parse", main+"^{tree}"),
		"blob":             r.git("rev-parse", main+":a"),
		"tag of something": tag("tree", main+"^{tree}"),
	}
	for _, bare := range []bool{false, true} {
		t.Run(fmt.Sprintf("without history is %v", bare), func(t *testing.T) {
			b := newFixture(t)
			b.bare, b.tags = bare, bare
			for name, hash := range tags {
				for range 2 { // fetched, then from the cache
					dir, _ := b.mustCheckout(t, r.url, hash)
					wantFile(t, dir, "a", "2\n")
					if head(t, dir) != main {
						t.Errorf("%s: HEAD is %s, want %s", name, head(t, dir), main)
					}
					gitOutput(t, dir, "log", "--oneline")
				}
			}
			for name, hash := range nothing {
				_, _, err := b.checkout(t.Context(), r.url, hash)
				wantFailure(t, err, hash, "is a "+name)
			}
			want, _ := b.mustCheckout(t, r.url, main, topic)
			got, _ := b.mustCheckout(t, r.url, tags["tag"], topicTag)
			if head(t, got) != head(t, want) {
				t.Error("a merge of tags is another than that of their commits")
			}
		})
	}
}

// Submodules have their tags too.
func TestTagsOfSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.tags = true
	inner, outer := s.repo(t, "inner"), s.repo(t, "outer")
	commit := inner.commitAndPush("file", "x")
	inner.git("--git-dir="+inner.bare, "tag", "-a", "-m", "x", "v7", commit)
	outer.git("update-index", "--add", "--cacheinfo", "160000,"+commit+",lib")
	write(t, outer.work+"/.gitmodules", "[submodule \"lib\"]\n\tpath = lib\n\turl = ../inner.git\n")
	outer.git("add", ".gitmodules")
	outer.git("commit", "--quiet", "--message", "with a submodule")
	outer.push("refs/heads/main")
	head := outer.head()
	for i := range 2 {
		before := s.fetches.Load()
		dir, _ := b.mustCheckout(t, outer.url, head)
		if got := gitDescribe(t, dir+"/lib"); got != "v7" {
			t.Errorf("git describe says %q", got)
		}
		if i > 0 && s.fetches.Load() != before {
			t.Error("fetched again")
		}
	}
	inner.git("--git-dir="+inner.bare, "tag", "new", commit)
	if dir, _ := b.mustCheckout(t, outer.url, head); gitOutput(t, dir+"/lib", "tag", "--list", "new") == "" {
		t.Error("the submodule lacks a new tag")
	}
}

func TestRefListParsesTags(t *testing.T) {
	a, b := strings.Repeat("a", 40), strings.Repeat("b", 64)
	var list refList
	for piece := range slices.Chunk(
		[]byte("warning: of no use\n"+a+"\trefs/tags/v1\n"+b+"\trefs/tags/v1^{}\n"+b+" refs/tags/v2\n"+a+" refs/pull/1/head\n"+a+"\trefs/ta"), 7) {
		if _, err := list.Write(piece); err != nil {
			t.Fatal(err)
		}
	}
	if want := []ref{{"refs/tags/v1", a, b}, {"refs/tags/v2", b, ""}}; !slices.Equal(list.refs, want) {
		t.Errorf("got %v, want %v", list.refs, want)
	}
}

// A crash of git fails the job, since it would repeat on another worker. A kill, as for lack of
// memory, does not, since it may not repeat.
func TestGitCrashIsSourceFailure(t *testing.T) {
	b := newFixture(t)
	for signal, want := range map[string]bool{"SEGV": true, "ABRT": true, "KILL": false} {
		_, _, err := b.Source.runGit(t.Context(), command{program: "sh", dir: t.TempDir(), args: []string{"-c", "kill -" + signal + " $$"}})
		if _, ofSource := errors.AsType[*jobfault.Failure](err); err == nil || ofSource != want {
			t.Errorf("SIG%s: %T: %[2]v", signal, err)
		}
	}
}

// The server is asked for its refs outside any repository, where git assumes SHA-1.
func TestRefsWithSHA256(t *testing.T) {
	s, b := newServer(t), newFixture(t)
	b.tags = true
	r := &repo{t: t, url: s.URL + "/project.git", work: t.TempDir(), bare: s.root + "/project.git"}
	r.git("init", "--quiet", "--bare", "--object-format=sha256", "--initial-branch=main", r.bare)
	r.git("init", "--quiet", "--object-format=sha256", "--initial-branch=main", ".")
	commit := r.commitAndPush("file", "x")
	if dir, _ := b.mustCheckout(t, r.url, commit); gitOutput(t, dir, "rev-parse", "origin/HEAD") != commit {
		t.Errorf("refs: %s", gitOutput(t, dir, "for-each-ref"))
	}
}
