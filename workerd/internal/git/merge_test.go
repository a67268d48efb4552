//go:build linux

package git

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// commitVerbatim commits files (name, content...) without applying their attributes.
func (r *repo) commitVerbatim(files ...string) string {
	r.t.Helper()
	for i := 0; i < len(files); i += 2 {
		blob := r.gitWithInput(strings.NewReader(files[i+1]), "hash-object", "-w", "--no-filters", "--stdin")
		r.git("update-index", "--add", "--cacheinfo", "100644,"+blob+","+files[i])
	}
	r.git("commit", "--quiet", "--message", "verbatim")
	return r.head()
}

// branchOff continues from an earlier commit, without touching the files.
func (r *repo) branchOff(commit string) {
	r.t.Helper()
	r.git("reset", "--quiet", commit)
}

// Files that look changed right after their checkout do not stop a merge.
func TestMergeWithUnnormalizedFiles(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	for i, attributes := range []string{"*.bat text\nlist merge=union\n", "* text\r\n"} {
		r := s.repo(t, fmt.Sprint("project", i))
		base := r.commitVerbatim(".gitattributes", attributes, "a.bat", "one\r\n", "kept.bat", "kept\r\n", "list", "1\n")
		main := r.commitVerbatim("list", "1\n2\n")
		r.push("refs/heads/main")
		r.branchOff(base)
		changes, list := []string{"a.bat", "one\ntwo\n", "list", "1\n3\n"}, "1\n2\n3\n"
		if i == 1 {
			changes, list = []string{"a.bat", "one\ntwo\n", ".gitattributes", "* text\n"}, "1\n2\n"
		}
		topic := r.commitVerbatim(changes...)
		r.push("refs/heads/topic")
		dir, _ := b.mustCheckout(t, r.url, main, topic)
		wantFile(t, dir, "a.bat", "one\ntwo\n")
		wantFile(t, dir, "kept.bat", "kept\r\n")
		wantFile(t, dir, "list", list)

		clash := r.commitVerbatim("a.bat", "three\n")
		r.push("refs/heads/topic")
		r.branchOff(base)
		other := r.commitVerbatim("a.bat", "four\r\n")
		r.push("refs/heads/other")
		_, _, err := b.checkout(t.Context(), r.url, other, clash)
		wantFailure(t, err, "conflict in a.bat;")
	}
}

// A conflict names the earlier commits that cause it, and no others.
func TestMergeConflictNamesItsCommits(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	r := s.repo(t, "project")
	base := r.commitAndPush("a", "1\n", "b", "1\n")
	branch := func(name string, files ...string) string {
		r.branchOff(base)
		commit := r.commitVerbatim(files...)
		r.push("refs/heads/" + name)
		return commit
	}
	first, second := branch("main", "a", "2\n"), branch("second", "b", "2\n")
	for third, want := range map[string]string{
		branch("against-first", "a", "3\n"):            first + ": conflict in a;",
		branch("against-second", "b", "3\n"):           second + ": conflict in b;",
		branch("against-both", "a", "3\n", "b", "3\n"): first + " or " + second + ": conflict in a, b;",
	} {
		for _, b.bare = range []bool{false, true} {
			_, _, err := b.checkout(t.Context(), r.url, first, second, third)
			wantFailure(t, err, "commit "+third+" does not merge onto "+want)
		}
	}
}

// If both sides move a submodule, git takes the commit that contains the other. A commit that the
// merge replaces need not exist.
func TestMergeOfMovedSubmodules(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	sub, r := s.repo(t, "sub"), s.repo(t, "project")
	var versions []string
	for _, version := range []string{"1", "2", "3"} {
		sub.commit("file", "before "+version) // a merge without history lacks this commit
		versions = append(versions, sub.commitAndPush("file", version))
	}
	move := func(branch, commit string) string {
		addSubmodule(r, "lib", sub.url, commit)
		r.push("refs/heads/" + branch)
		return r.head()
	}
	base := move("main", versions[0])
	main := move("main", versions[1])
	r.branchOff(base)
	topic := move("topic", versions[2])
	lost := move("topic", strings.Repeat("e", 40))
	back := move("topic", versions[1])
	for _, b.bare = range []bool{false, true} {
		dir, _ := b.mustCheckout(t, r.url, main, topic)
		wantFile(t, dir, "lib/file", "3")
		if n := gitOutput(t, dir+"/lib", "rev-list", "--count", "HEAD"); (n == "1") != (b.bare && b.version.isAtLeast(submoduleReplaceVersion)) {
			t.Errorf("without history is %v: the submodule has %s commits", b.bare, n)
		}
		dir, _ = b.mustCheckout(t, r.url, lost, back)
		wantFile(t, dir, "lib/file", "2")
	}
}
