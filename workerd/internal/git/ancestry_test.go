//go:build linux

package git

import (
	"slices"
	"testing"

	"github.com/weirbuild/weir/internal/testenv"
)

// A merge without history gives the same commit as one with history, and has only what it needed.
func TestMergeWithoutHistory(t *testing.T) {
	testenv.Slow(t, "takes seconds")
	s, b := newServer(t), newFixture(t)
	b.useGit3Defaults(t)
	r := s.repo(t, "project")
	commitOn := func(parent string, files ...string) string {
		r.git("checkout", "--quiet", "--detach", parent)
		commit := r.commit(files...)
		r.push("refs/heads/" + commit[:10])
		return commit
	}
	mergeOn := func(parent, other string) string {
		r.git("checkout", "--quiet", "--detach", parent)
		r.git("merge", "--quiet", "--no-edit", other)
		return r.head()
	}
	old := r.commitAndPush("a", "old\n", "b", "old\n")
	root := commitOn(old, "a", "0\n", "b", "0\n")
	left, right := commitOn(root, "a", "1\n"), commitOn(root, "b", "1\n")
	// These have two merge bases. With only one of them, or without the base of both, they conflict.
	crossLeft, crossRight := commitOn(mergeOn(left, right), "a", "2\n"), commitOn(mergeOn(right, left), "b", "2\n")
	third := commitOn(commitOn(root, "c", "1\n"), "c", "2\n")
	for name, c := range map[string]struct{ commits, bases []string }{
		"two":            {[]string{left, third}, []string{root}},
		"fast-forward":   {[]string{root, crossLeft}, nil},
		"already merged": {[]string{crossLeft, left}, nil},
		"twice the same": {[]string{left, left}, nil},
		"criss-cross":    {[]string{crossLeft, crossRight}, []string{left, right, root}},
		"several":        {[]string{third, crossLeft, right, crossRight}, []string{left, root}},
	} {
		b.bare = false
		want, _ := b.mustCheckout(t, r.url, c.commits...)
		b.bare = true
		dir, log := b.mustCheckout(t, r.url, c.commits...)
		if head(t, dir) != head(t, want) || gitOutput(t, dir, "replace", "--list") != "" {
			t.Errorf("%s: the merge is %s, with history it is %s; log %q", name, head(t, dir), head(t, want), log)
		}
		if n := gitOutput(t, dir, "rev-list", "--count", "HEAD"); n != "1" {
			t.Errorf("%s: the history has %s commits", name, n)
		}
		needed := slices.Sorted(slices.Values(slices.Concat(c.commits, c.bases)))
		ofServer := listObjects(t, r.bare, "commit")
		isMerge := func(commit string) bool { return !slices.Contains(ofServer, commit) }
		if got := slices.DeleteFunc(listObjects(t, dir, "commit"), isMerge); !slices.Equal(got, slices.Compact(needed)) {
			t.Errorf("%s: the checkout has the commits %v, want %v", name, got, needed)
		}
		gitOutput(t, dir, "fsck", "--strict")
	}
	_, _, err := b.checkout(t.Context(), r.url, left, commitOn(root, "a", "3\n"))
	wantFailure(t, err, "conflict in a;")
	r.git("checkout", "--quiet", "--orphan", "other")
	_, _, err = b.checkout(t.Context(), r.url, left, commitOn(r.commit("z", "1\n"), "z", "2\n"))
	wantFailure(t, err, "unrelated histories")
}
